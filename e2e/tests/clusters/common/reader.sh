# shellcheck shell=bash
# Lets the commands of the installation guide run verbatim in a test. Bash reads this file through BASH_ENV.
unset BASH_ENV

sudo() { "$@"; }

# The tier has built the release. REGISTRY has no DNS name here, so the environment has its address in PUSH_REGISTRY.
make() { command make --no-print-directory --directory "$REPOSITORY" "$@" PREBUILT=1; }

helm() {
    local flags=()
    [[ $* != *oci://* || ! $PUSH_REGISTRY =~ ^(localhost|127\.0\.0\.1): ]] || flags=(--plain-http)
    command helm "${@/#"oci://$REGISTRY"/oci://$PUSH_REGISTRY}" "${flags[@]}"
}
