//! Submits or deploys a compiled workflow. `meson._client.submission` sends each one that Python has packed.

use meson_core::definition::{Definition, Replication};
use meson_core::run::preview::Verdicts;
use meson_protocol::api::{AskVerdicts, DeployWorkflow, RunAccepted, SubmitRun, WorkflowDeployed};
use meson_protocol::shell::Receiver;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{Workflow, arguments, project};
use crate::api::client::{Client, IN_DOUBT};
use crate::api::paths::workflow_path;
use crate::api::transfers::{Place, place_of, upload_known};
use crate::commands::runs::verdicts;
use crate::commands::workflows::shell::Shell;
use crate::failure::Failure;

impl Workflow {
    pub(crate) async fn submit(
        mut self,
        client: &Client,
        shell: &Shell,
        mut request: SubmitRun,
    ) -> Result<RunAccepted, Failure> {
        let place = place_of(&self.definition);
        if let Some(id) = self
            .through_python(client, shell, "submit", &request, &place)
            .await?
        {
            return Ok(RunAccepted { id });
        }
        self.prepare(client, shell, &mut request).await?;
        shell.give_to_all(&self.definition)?;
        let accepted: RunAccepted = client.post("/v1/runs", &request).await?;
        if request.id.is_none() {
            shell.give(Receiver::Run(&accepted.id))?;
        }
        Ok(accepted)
    }

    /// Returns what the run would reuse from the earlier run `from`, and does not start it.
    pub(crate) async fn preview(
        mut self,
        client: &Client,
        shell: &Shell,
        mut request: SubmitRun,
        from: &str,
    ) -> Result<Verdicts, Failure> {
        let place = place_of(&self.definition);
        if let Some(verdicts) = self
            .through_python(client, shell, "preview", &request, &place)
            .await?
        {
            return Ok(verdicts);
        }
        request.key = None;
        self.prepare(client, shell, &mut request).await?;
        let ask = AskVerdicts {
            new_run: Some(request),
            ..AskVerdicts::default()
        };
        verdicts::ask(client, from, &ask).await
    }

    /// Also returns a warning that names the data which the deployment stores.
    pub(crate) async fn deploy(
        mut self,
        client: &Client,
        note: String,
    ) -> Result<(WorkflowDeployed, Option<String>), Failure> {
        let (path, shell) = (
            workflow_path(&self.definition.name)?,
            Shell::of(client).await?,
        );
        let mut place = place_of(&self.definition);
        place.push(("workflow", self.definition.name.clone()));
        let mut request = DeployWorkflow {
            note,
            ..DeployWorkflow::new(self.definition.clone())
        };
        if let Some(answer) = self
            .through_python(client, &shell, "deploy", &request, &place)
            .await?
        {
            return Ok(answer);
        }
        shell.give_to_all(&self.definition)?;
        request.bundle = project::upload(client, &self, &place).await?;
        let deployed: WorkflowDeployed = client.put_json(&path, &request).await?;
        shell.give(Receiver::Deployment(&deployed.workflow))?;
        Ok((deployed, None))
    }

    /// Returns `None` for a workflow that needs no Python.
    async fn through_python<T: DeserializeOwned>(
        &mut self,
        client: &Client,
        shell: &Shell,
        action: &str,
        request: &impl Serialize,
        place: &Place,
    ) -> Result<Option<T>, Failure> {
        let Some(python) = &mut self.python else {
            return Ok(None);
        };
        // Unlike the client in Python, this one skips the pieces of a large file that are stored already.
        for file in &self.uploads {
            upload_known(client, &arguments::read(file).await?, place).await?;
        }
        let (cluster, variables) = (client.for_python(), &shell.variables);
        let order = json!({ "action": action, "request": request, "cluster": cluster, "variables": variables });
        let ended = || {
            Failure::input("cannot send the workflow: python3 ended early; see its output above")
                .and(IN_DOUBT)
        };
        python.ask(&order)?.ok_or_else(ended).map(Some)
    }

    /// Adds the id, the variables and the bundle to a request.
    async fn prepare(
        &self,
        client: &Client,
        shell: &Shell,
        request: &mut SubmitRun,
    ) -> Result<(), Failure> {
        let Definition {
            name,
            region,
            replication,
            ..
        } = &self.definition;
        if request.key.is_some() {
            request.variables_of = shell.lend()?;
        } else {
            // With a known id, the request can be repeated without a second run.
            let replication = match replication {
                Replication::Regional => "regional",
                Replication::Global => "global",
            };
            let query = [
                ("workflow", name.clone()),
                ("region", region.clone()),
                ("replication", replication.to_owned()),
            ];
            let RunAccepted { id } = client.get("/v1/run-id", &query).await?;
            shell.give(Receiver::Run(&id))?;
            request.id = Some(id);
        }
        request.bundle = project::upload(client, self, &place_of(&self.definition)).await?;
        Ok(())
    }
}
