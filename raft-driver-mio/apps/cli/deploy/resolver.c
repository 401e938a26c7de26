// Linked into the static program. Its glibc would load the modules that /etc/nsswitch.conf names, which are made for the host's
// glibc and can crash it. /etc/hosts and DNS are built in since glibc 2.34.
#include <features.h>
#include <nss.h>

#if !__GLIBC_PREREQ(2, 34)
#error "a static program cannot look up names with this glibc: build it with 2.34 or later"
#endif

__attribute__((constructor)) static void use_built_in_resolver(void) {
    __nss_configure_lookup("hosts", "files dns");
}
