//! `version`: prints the versions of the plugin and the controller.

use anyhow::{Context as _, Result};
use clap::Args;

use crate::arguments::{Connection, ControllerOptions};
use crate::controller;
use crate::output::sanitize_line;
use crate::port_forward::connect_to_controller;

/// Print the versions of the plugin and the controller
#[derive(Debug, Args)]
pub(crate) struct VersionArguments {
    /// Print only the version of the plugin, which needs no hub
    #[arg(long)]
    pub client: bool,
    #[command(flatten)]
    pub controller: ControllerOptions,
}

/// Prints the plugin's version first, so that it is shown even if the controller is unreachable.
pub(crate) async fn run(connection: &Connection, arguments: &VersionArguments) -> Result<()> {
    println!("Client Version: {}", env!("CARGO_PKG_VERSION"));
    if arguments.client {
        return Ok(());
    }
    let context = "unable to read the controller's version (use --client to skip it)";
    let address = connect_to_controller(connection, &arguments.controller).await.context(context)?;
    let health = controller::get_health(&address.url).await.context(context)?;
    println!("Controller Version: {}", sanitize_line(&health.version));
    Ok(())
}
