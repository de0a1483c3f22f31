// A static glibc still loads the NSS modules that /etc/nsswitch.conf names, and crashes if they are from another glibc
// version. This restricts lookups to the built-in sources, which are also those of a statically linked kubectl.

#include <nss.h>

__attribute__((constructor)) static void use_built_in_sources(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
}
