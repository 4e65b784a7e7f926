/* builtin_nss: makes the archive's glibc ignore /etc/nsswitch.conf. The launcher preloads it.
 *
 * That file names modules that were built for the system's glibc, and loading them into another version can crash.
 * `files` and `dns` are built in. */
#include <nss.h>

__attribute__((constructor)) static void use_builtin_services(void)
{
    (void)__nss_configure_lookup("hosts", "files dns");
    (void)__nss_configure_lookup("passwd", "files");
    (void)__nss_configure_lookup("group", "files");
    (void)__nss_configure_lookup("services", "files");
}
