//! The tables, buckets and queues that the clients of one cluster have created.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::endpoint::RequestError;

/// Maps each resource name to the address that requests use. Names are unique across services.
#[derive(Default)]
pub(super) struct Resources(Mutex<HashMap<String, String>>);

impl Resources {
    /// Returns the address of a resource. Unless a client has already created the resource, `make` creates it and
    /// returns its address.
    pub(super) async fn address(
        &self,
        name: &str,
        make: impl Future<Output = Result<String, RequestError>>,
    ) -> Result<String, RequestError> {
        if let Some(address) = self.lock().get(name) {
            return Ok(address.clone());
        }
        let created = make.await;
        let address = created.map_err(|error| error.before_operation("no-resource"))?;
        self.lock().insert(name.to_owned(), address.clone());
        Ok(address)
    }

    /// Returns the result of a request unchanged. If the resource was missing, clears the cache so that later requests
    /// recreate their resources. A store may acknowledge creating a resource without actually creating it.
    pub(super) fn notice_missing<T>(
        &self,
        result: Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        if result
            .as_ref()
            .is_err_and(RequestError::is_missing_resource)
        {
            self.lock().clear();
        }
        result
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
