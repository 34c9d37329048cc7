//! Keeps the data of private owners from the tokens and attempts of other owners.
//!
//! Each route states what it [`Reads`]. For an object in the path, [`Sight::check`] refuses the request before its
//! handler runs. All other handlers with data of owners must take a [`Sight`]; otherwise their response is dropped.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::future::{Ready, ready};
use std::rc::Rc;

use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::{FromRequest, HttpMessage, HttpRequest};
use meson_artifacts::{Area, Digest, Found, Stores};
use meson_core::ids::{IdError, RunId, TaskId};
use meson_core::owner::Owner;
use meson_engine::Engine;

use super::{Caller, Place};
use crate::content::unreadable;
use crate::error::Refusal;

/// The data of owners that a route reads or changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reads {
    /// No data of owners, or only data that the caller has sent or its token is for.
    Nothing,
    /// The run `{run}`.
    Run,
    /// The run of `{task}`.
    Task,
    /// The registered workflow `{workflow}`.
    Workflow,
    /// The data of any owner. The handler uses its [`Sight`].
    Filtered,
}

/// The data that a caller may read.
#[derive(Clone)]
pub(crate) struct Sight {
    /// Leaves out the owners that are hidden from the caller.
    pub(crate) engine: Engine,
    is_taken: Rc<Cell<bool>>,
}

/// Returns the private owners that are hidden from a caller.
pub(crate) async fn hidden_from(
    engine: &Engine,
    caller: &Caller,
) -> Result<BTreeSet<Owner>, Refusal> {
    // An operator could also end the privacy, or submit a run for the owner.
    if caller.manages_all_owners() {
        return Ok(BTreeSet::new());
    }
    let owners = engine.owners_here().await?;
    let may_read = |private: &Owner| match caller {
        Caller::Token(token) => token.owners.contains(private) || token.reads.contains(private),
        Caller::Task(Some(attempt)) => owners.shares(private, &attempt.owner),
        Caller::Task(None) | Caller::Anyone => false,
    };
    let all = owners
        .0
        .keys()
        .filter(|it| owners.is_private(it) && !may_read(it));
    let hidden: BTreeSet<Owner> = all.cloned().collect();
    if matches!(caller, Caller::Task(None)) && !hidden.is_empty() {
        return Err(Refusal::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "unavailable",
            "cannot find the owner of the attempt: the shard of its run is unavailable",
            "try again",
        ));
    }
    Ok(hidden)
}

fn private(object: &str) -> Refusal {
    Refusal::new(
        StatusCode::FORBIDDEN,
        "private_owner",
        format!("cannot access {object}: it belongs to a private owner"),
        "use a token of this owner",
    )
}

impl Sight {
    /// Refuses a request for an object of a hidden owner, and every request if the owner cannot be read. `None`: the
    /// route reads no data of owners.
    pub(super) async fn check(
        engine: &Engine,
        caller: &Caller,
        reads: Reads,
        request: &HttpRequest,
    ) -> Result<Option<Self>, Refusal> {
        if reads == Reads::Nothing {
            return Ok(None);
        }
        let sight = Self {
            engine: engine.without(hidden_from(engine, caller).await?),
            is_taken: Rc::new(Cell::new(reads != Reads::Filtered)),
        };
        let name = |name: &str| request.match_info().query(name);
        let invalid = |error: IdError| {
            Refusal::bad_request(error.to_string(), "`mesonctl runs` lists the ids of runs")
        };
        match reads {
            _ if sight.is_whole() => {}
            Reads::Run => {
                sight
                    .check_run(&name("run").parse().map_err(invalid)?)
                    .await?
            }
            Reads::Task => {
                sight
                    .check_run(&name("task").parse::<TaskId>().map_err(invalid)?.run)
                    .await?
            }
            Reads::Workflow => sight.check_workflow(name("workflow")).await?,
            Reads::Nothing | Reads::Filtered => {}
        }
        Ok(Some(sight))
    }

    /// Returns whether the handler had to take its sight, and did not.
    pub(super) fn was_ignored(&self) -> bool {
        !self.is_taken.get()
    }

    /// Returns whether no owner is hidden.
    pub(crate) fn is_whole(&self) -> bool {
        self.engine.hidden().is_empty()
    }

    /// Refuses the run of a hidden owner. If any owner is hidden, also refuses a run that does not exist.
    pub(crate) async fn check_run(&self, run: &RunId) -> Result<(), Refusal> {
        match self.is_whole() || self.engine.shows(&self.engine.summary(run).await?.owner) {
            true => Ok(()),
            false => Err(private(&format!("run {run}"))),
        }
    }

    /// Does the same for a registered workflow.
    pub(crate) async fn check_workflow(&self, workflow: &str) -> Result<(), Refusal> {
        match self.is_whole()
            || self
                .engine
                .shows(&self.engine.workflow_owner(workflow).await?)
        {
            true => Ok(()),
            false => Err(private(&format!("workflow {workflow}"))),
        }
    }

    /// Refuses a caller that may not deploy a workflow with this name.
    pub(crate) async fn check_deployment(
        &self,
        caller: &Caller,
        workflow: &str,
    ) -> Result<(), Refusal> {
        if caller.manages_all_owners() {
            return Ok(());
        }
        match self.engine.owner_if_registered(workflow).await? {
            Some(owner) if self.engine.shows(&owner) => caller.check_owner(&owner),
            Some(_) => Err(private(&format!("workflow {workflow}"))),
            None => Ok(()),
        }
    }

    /// Finds a file that an owner has stored which is not hidden. The search starts at `place`, in the area of `likely`. It prefers a
    /// copy that may be in the store of `place`.
    pub(crate) async fn locate(
        &self,
        stores: &Stores,
        place: &Place,
        digest: &Digest,
        likely: &Owner,
    ) -> Result<Option<Found>, Refusal> {
        let hidden: BTreeSet<String> = self.engine.hidden().iter().map(Owner::key).collect();
        let key = match self.engine.shows(likely) {
            true => likely.area_key(),
            false => String::new(),
        };
        let (start, first) = (&place.store, &Area::name(&key, &place.residency));
        let is_shown = |area: &str| !hidden.contains(Area(area).key());
        let mut found = stores.locate(start, first, digest, &is_shown).await;
        if matches!(&found, Ok(Some(it)) if !it.area().allows(&start.region)) {
            let is_free = |area: &str| is_shown(area) && Area(area).allows(&start.region);
            if let free @ Ok(Some(_)) = stores.locate(start, first, digest, &is_free).await {
                found = free;
            }
        }
        found.map_err(|error| unreadable(&error))
    }

    /// Removes the names of similar secrets from an error, if they can be those of a hidden owner.
    pub(crate) fn without_hints(&self, refusal: impl Into<Refusal>) -> Refusal {
        match refusal.into() {
            refusal if refusal.code() == "secret_not_found" && !self.is_whole() => {
                refusal.with_remedy("list the secrets with `mesonctl secret list`")
            }
            refusal => refusal,
        }
    }
}

impl FromRequest for Sight {
    type Error = Refusal;
    type Future = Ready<Result<Self, Refusal>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let sight = request.extensions().get::<Self>().cloned();
        let sight = sight.inspect(|sight| sight.is_taken.set(true));
        let missing =
            || Refusal::internal("check the owner", "the route states that it reads nothing");
        ready(sight.ok_or_else(missing))
    }
}
