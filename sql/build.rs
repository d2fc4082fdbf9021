//! Lets a `dlog-sql` that is built on Debian 12 run on RHEL 9.

fn main() {
    println!("cargo:rerun-if-changed=older-glibc.c");
    if std::env::var("TARGET").is_ok_and(|target| target.ends_with("-linux-gnu")) {
        cc::Build::new()
            .file("older-glibc.c")
            // The compiler must not turn cabs back into hypot, and libm must not call these in
            // place of its own.
            .flags(["-fno-builtin", "-fvisibility=hidden"])
            .link_lib_modifier("+whole-archive")
            .compile("older-glibc");
    }
}
