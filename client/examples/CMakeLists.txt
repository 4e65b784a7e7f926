# Each example is a single-file program.
file(GLOB examples CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
foreach(source ${examples})
    get_filename_component(name ${source} NAME_WE)
    add_executable(example_${name} ${source})
    target_link_libraries(example_${name} PRIVATE quoral PkgConfig::ZMQ)
    target_link_options(example_${name} PRIVATE -Wl,--as-needed)
    target_compile_options(example_${name} PRIVATE -Wall -Wextra ${WERROR})
endforeach()

# The CZMQ subscriber does not use libquoral.
add_executable(example_follow follow/follow.c)
target_link_libraries(example_follow PRIVATE PkgConfig::CZMQ PkgConfig::ZMQ PkgConfig::JANSSON)
target_compile_options(example_follow PRIVATE -Wall -Wextra ${WERROR})
