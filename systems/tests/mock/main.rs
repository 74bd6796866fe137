//! Tests of the clients and readiness checks against mock servers.

mod closed_ports;
mod dynamo;
mod no_hidden_retry;
mod slow_readiness;
