//! The tables, buckets and queues that the clients of one cluster have made.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::endpoint::RequestError;

/// By name: how requests address the resource. Names differ between the services.
#[derive(Default)]
pub(super) struct Resources(Mutex<HashMap<String, String>>);

impl Resources {
    /// The address of a resource. `make` creates the resource and returns its address, unless a client has done that.
    pub(super) async fn address(
        &self,
        name: &str,
        make: impl Future<Output = Result<String, RequestError>>,
    ) -> Result<String, RequestError> {
        if let Some(address) = self.lock().get(name) {
            return Ok(address.clone());
        }
        let made = make.await;
        let address = made.map_err(|error| error.before_operation("no-resource"))?;
        self.lock().insert(name.to_owned(), address.clone());
        Ok(address)
    }

    /// Passes on the result of a request. If that lacked a resource, later ones make theirs again: a store may say that
    /// it made one when it did not.
    pub(super) fn notice_missing<T>(
        &self,
        result: Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        if result
            .as_ref()
            .is_err_and(RequestError::is_of_missing_resource)
        {
            self.lock().clear();
        }
        result
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
