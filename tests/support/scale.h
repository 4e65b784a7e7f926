/* scale: how much of a seeded random test runs in this build. The release build runs all of it. Sanitizers make it
 * several times slower, so they run only a part. */
#pragma once

#if defined(__SANITIZE_THREAD__)
#define SCALED(count) ((count) / 8)
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define SCALED(count) ((count) / 8)
#elif __has_feature(address_sanitizer)
#define SCALED(count) ((count) / 3)
#endif
#endif
#ifndef SCALED
#define SCALED(count) (count)
#endif
