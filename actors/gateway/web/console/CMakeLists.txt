# Embeds the console's files in the program, each compressed and with its content type and ETag.
file(GLOB site CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/site/*)
set(files ${CMAKE_CURRENT_BINARY_DIR}/files.c)
add_custom_command(
    OUTPUT ${files}
    COMMAND ${CMAKE_COMMAND} -DSITE=${CMAKE_CURRENT_SOURCE_DIR}/site -DOUT=${files}
        -P ${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake
    DEPENDS ${site} ${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake
    VERBATIM)
add_library(console STATIC ${files})
target_link_libraries(console PUBLIC quoral_flags)
