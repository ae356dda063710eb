//! Control plane fault injection: kills, pauses and restarts components.

use std::time::Duration;

use crate::component::Component;
use crate::control_plane::ControlPlane;
use crate::control_plane::access::Start;
use crate::error::Result;
use crate::ports;
use crate::wait;

/// How long a port may stay in use after its process exits, in seconds.
const PORT_SECONDS: u64 = 10;

impl ControlPlane {
    /// Kills a component with SIGKILL. It stays down until [`ControlPlane::start_component`].
    ///
    /// # Errors
    /// When this control plane never had the component.
    pub fn kill(&self, component: Component) -> Result<()> {
        self.process(component)?.kill();
        Ok(())
    }

    /// Stops a component gracefully with SIGTERM. The API server is killed instead, because it would drain for many seconds.
    ///
    /// # Errors
    /// When this control plane never had the component.
    pub fn stop(&self, component: Component) -> Result<()> {
        let process = self.process(component)?;
        match component {
            Component::ApiServer => process.kill(),
            _ => process.terminate(),
        }
        Ok(())
    }

    /// Restarts a killed or stopped component on its previous port, and waits until it is ready.
    ///
    /// # Errors
    /// When it does not come up; the error names its log.
    pub async fn start_component(&self, component: Component) -> Result<()> {
        let process = self.process(component)?;
        if process.id().is_none() {
            let port = self.layout.port(component);
            wait::until(
                &format!("port {port} of {component} to become free"),
                Duration::from_secs(PORT_SECONDS),
                self.directory(),
                || async { Ok(ports::is_free(port)) },
            )
            .await?;
            process.spawn()?;
        }
        self.ready(component, Start::Restart).await
    }

    /// Stops a component, restarts it on the same port, and waits until it is ready.
    ///
    /// # Errors
    /// When it does not come up; the error names its log.
    pub async fn restart(&self, component: Component) -> Result<()> {
        self.stop(component)?;
        self.start_component(component).await
    }

    /// Pauses a component with SIGSTOP. Its connections stay open, but it does not respond.
    ///
    /// # Errors
    /// When the component is not running.
    pub fn pause(&self, component: Component) -> Result<()> {
        self.process(component)?.pause()
    }

    /// Resumes a paused component with SIGCONT.
    ///
    /// # Errors
    /// When the component is not running.
    pub fn resume(&self, component: Component) -> Result<()> {
        self.process(component)?.resume()
    }

    /// Returns a component's process ID, if it is running.
    #[must_use]
    pub fn process_id(&self, component: Component) -> Option<u32> {
        self.processes.get(&component)?.id()
    }
}
