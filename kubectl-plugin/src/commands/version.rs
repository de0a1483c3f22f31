//! `version`: prints the versions of the plugin and the controller.

use anyhow::{Context as _, Result};

use crate::arguments::{Connection, ControllerOptions};
use crate::controller;
use crate::output::sanitize_line;
use crate::port_forward::connect_to_controller;

/// Prints the plugin's version first, so that it is shown even if the controller is unreachable.
pub(crate) async fn run(connection: &Connection, options: &ControllerOptions, client_only: bool) -> Result<()> {
    println!("Client Version: {}", env!("CARGO_PKG_VERSION"));
    if client_only {
        return Ok(());
    }
    let context = "unable to read the controller's version (use --client to skip it)";
    let address = connect_to_controller(connection, options).await.context(context)?;
    let health = controller::get_health(&address.url).await.context(context)?;
    println!("Controller Version: {}", sanitize_line(&health.version));
    Ok(())
}
