//! Adds the macOS linker arguments that defer resolving Python's symbols until load time.

fn main() {
    pyo3_build_config::add_extension_module_link_args();
}
