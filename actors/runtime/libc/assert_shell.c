#include "actors/runtime/libc/assert_shell.h"

#include <assert.h>
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>

void __assert_fail(const char *assertion, const char *file, unsigned line, const char *function)
{
    assertion_prepare_exit();
    void (*report)(const char *, const char *, unsigned, const char *) = NULL;
    void *address = dlsym(RTLD_NEXT, "__assert_fail");
    memcpy(&report, &address, sizeof address);
    report(assertion, file, line, function);
    abort();
}
