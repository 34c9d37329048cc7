//! The store and the regions for the data of an attempt. Its token names them.

use std::future::{Ready, ready};

use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::{FromRequest, HttpMessage, HttpRequest};
use meson_artifacts::{Area, BlobStore, LogStore, Store};
use meson_core::ids::TaskId;
use meson_core::owner::Owner;
use meson_core::residency::Residency;
use meson_protocol::token::DataPlace;

use crate::error::Refusal;
use crate::options::ApiOptions;

/// Where data belongs.
#[derive(Clone)]
pub(crate) struct Place {
    pub(crate) store: Store,
    pub(crate) residency: Residency,
}

impl Place {
    /// Returns the place of a user's download: the nearest store.
    pub(crate) fn nearest(state: &ApiOptions) -> Self {
        Self {
            store: state.stores.nearest().clone(),
            residency: Residency::default(),
        }
    }

    /// Finds the store of a place. If the configuration has lost it, only data that may be anywhere goes to the default store.
    pub(crate) fn open(
        state: &ApiOptions,
        DataPlace { store, residency }: DataPlace,
    ) -> Result<Self, Refusal> {
        let found = state.stores.of(&store).clone();
        match residency.allows(&found.region) {
            true => Ok(Self {
                store: found,
                residency,
            }),
            false => Err(elsewhere(format!(
                "this coordinator has no [store.{store}]"
            ))),
        }
    }

    /// Does the same for a request of an attempt. Refuses it before its body is read, if this coordinator is in another region.
    pub(super) fn of_attempt(state: &ApiOptions, place: DataPlace) -> Result<Self, Refusal> {
        match state.engine.is_within(&place.residency) {
            true => Self::open(state, place),
            false => Err(elsewhere(format!(
                "the attempt is confined to {}, and this coordinator is not there",
                place.residency
            ))),
        }
    }

    /// Does the same for a further attempt in a request, which has its own token. That attempt may have ended at any time.
    pub(crate) fn of_token(
        state: &ApiOptions,
        task: &TaskId,
        token: &str,
    ) -> Result<Self, Refusal> {
        Self::of_attempt(state, super::attempts::verify(&state.engine, task, token)?)
    }

    /// Refuses data for a place that is not the cluster's store. A signed request would not pass its gate.
    fn check_mounted(&self) -> Result<(), Refusal> {
        let Some(problem) = self.store.refusal() else {
            return Ok(());
        };
        Err(Refusal::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "store_unavailable",
            format!("cannot write to [{}]: {problem}", self.store.section()),
            "use another coordinator",
        ))
    }

    /// Returns the area for new files of an owner.
    pub(crate) fn files(&self, owner: &Owner) -> Result<BlobStore, Refusal> {
        self.check_mounted()?;
        let area = Area::name(&owner.area_key(), &self.residency);
        Ok(self.store.blobs.in_area(&area))
    }

    /// Returns the store for new logs, reports and summaries of a run.
    pub(crate) async fn logs(&self, run: &str) -> Result<LogStore, Refusal> {
        self.check_mounted()?;
        let logs = self.store.logs();
        let confined = logs.confine(run, &self.residency).await;
        confined
            .map(|()| logs)
            .map_err(|error| Refusal::store("confine the logs of a run", &error))
    }
}

fn elsewhere(problem: String) -> Refusal {
    Refusal::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "unavailable",
        problem,
        "use another coordinator",
    )
}

impl FromRequest for Place {
    type Error = Refusal;
    type Future = Ready<Result<Self, Refusal>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let place = request.extensions().get::<Self>().cloned();
        ready(place.ok_or_else(|| {
            Refusal::internal("find the store", "the route needs no token of an attempt")
        }))
    }
}
