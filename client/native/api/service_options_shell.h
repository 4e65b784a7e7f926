/* service_options: checks the options with which a program registers an instance. Stateless. */
#pragma once

#include "client/quoral.h"

/* Returns false after setting quoral_error. Accepts NULL. */
bool service_options_are_usable(const quoral_service_options_t *options);
