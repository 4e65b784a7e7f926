/* assert_shell: lets quorald prepare for its exit before the C library reports a failed assertion. That report goes
 * directly to stderr. If stderr is blocked, one thread would otherwise hang while the rest of the member runs on. */
#pragma once

/* The program defines this function, which is called on the failing thread. */
void assertion_prepare_exit(void);
