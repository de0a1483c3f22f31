//! Images and files of a release, made without a container engine. The same programs give the same bytes; ADR 32 says
//! how far two builds of one commit give the same programs.

pub mod archive;
pub mod bill;
pub mod dependencies;
pub mod image;
pub mod programs;
