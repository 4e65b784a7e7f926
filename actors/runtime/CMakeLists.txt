quoral_library(runtime net SUBFOLDERS libc)
target_link_libraries(runtime_shell PUBLIC base_shell net_shell PkgConfig::CZMQ PkgConfig::ZMQ)

# Any program that links these files gets their malloc() or assert(), so server/CMakeLists.txt adds them instead.
get_target_property(sources runtime_shell SOURCES)
list(FILTER sources EXCLUDE REGEX "/(assert|exhaustion)_shell\\.c$")
set_target_properties(runtime_shell PROPERTIES SOURCES "${sources}")
