# The layers, from the bottom: the helpers in this folder, core/, one folder per service, and services.c.
# Each has its own library, so that tests/tidy can check from their symbols that dependencies only point down.
file(GLOB helpers CONFIGURE_DEPENDS *.c)
list(FILTER helpers EXCLUDE REGEX "/services\\.c$")
add_library(api_helpers STATIC ${helpers})
target_link_libraries(api_helpers PUBLIC quoral_flags runtime mvcc jwt)
add_subdirectory(core)

add_library(api STATIC services.c)
foreach(service auth cluster endpoints kv lease locks maintenance reports status watch)
    add_subdirectory(${service})
    target_link_libraries(api PUBLIC api_${service})
endforeach()
