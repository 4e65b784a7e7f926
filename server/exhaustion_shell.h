/* exhaustion: when the process cannot get memory, a mapping or a thread, it logs one line and exits with status 1.
 *
 * The libraries handle these failures badly or not at all. CZMQ's zactor_new() waits forever for a thread that was not
 * created, libzmq aborts, LevelDB throws exceptions through its C interface and reports a failed mmap() as a file
 * error, and protobuf-c reports a failed allocation as a malformed message. So quorald defines malloc() and its
 * relatives, mmap() and pthread_create() for itself and its libraries. Each calls the next definition, which is the C
 * library's or a preloaded allocator's, and never returns such a failure. Builds with a sanitizer keep the sanitizer's
 * definitions. */
#pragma once

/* Call first in main(), before there are threads. The call also makes the linker include the definitions. */
void exhaustion_init(void);
