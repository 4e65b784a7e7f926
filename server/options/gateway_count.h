/* gateway_count: the default of --gateways. Pure. */
#pragma once

#include <stdint.h>

/* Returns how many gRPC gateways a member with these resources runs. */
unsigned gateway_count_default(uint64_t cores, uint64_t memory_bytes, uint64_t open_files);
