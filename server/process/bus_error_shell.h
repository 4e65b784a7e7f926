/* bus_error: logs a last line on SIGBUS. The store reads its tables through memory mappings. If a mapped file is
 * truncated or its disk cannot read a page, the kernel has no way to return an error. It sends SIGBUS, which by default
 * kills the process without a trace in the log. */
#pragma once

/* Installs a handler that logs the name of the affected file. The process is then killed by the signal as usual. */
void bus_error_install_handler(void);
