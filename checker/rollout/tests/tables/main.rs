//! One test for each row of the tables that the model implements.

mod always;
mod careless;
mod guards;
mod kit;
mod members;
mod mixed;
mod stages;
