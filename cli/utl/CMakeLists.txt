quoral_library(utl cli etcd_files applier)

add_executable(quoralutl main.c)
target_link_libraries(quoralutl PRIVATE utl)
set_target_properties(quoralutl PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
# Existing scripts call it etcdutl.
add_custom_command(TARGET quoralutl POST_BUILD
    COMMAND ${CMAKE_COMMAND} -E create_symlink quoralutl ${PROJECT_BINARY_DIR}/etcdutl VERBATIM)
# OPTIONAL, because an installation may have built only the other programs.
install(TARGETS quoralutl RUNTIME COMPONENT programs OPTIONAL)
install(FILES ${PROJECT_BINARY_DIR}/etcdutl TYPE BIN COMPONENT programs OPTIONAL)

add_subdirectory(man)
