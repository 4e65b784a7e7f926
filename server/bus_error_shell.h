/* bus_error: last words for SIGBUS. Tables of the store are read in place, as mapped files. Where such a file has been
 * cut short, or its disk does not give a page, the kernel has no data and no error to return: it ends the process, with
 * nothing in the log. */
#pragma once

/* From now on the log gets a line with the file's name first; then the process ends as the signal ends it. */
void bus_error_explain(void);
