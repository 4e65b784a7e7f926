quoral_library(server api http applier auth discovery election keeper lease peer replicator maintenance backup wal_writer watch
    zmq_gateway yaml_text PkgConfig::JANSSON
    SUBFOLDERS log options joining listeners monitoring process security storage wiring)
target_link_libraries(server_shell PUBLIC
    curve_shell gateway_shell net_shell peer_shell runtime_shell wal_writer_shell zmq_gateway_shell)
target_sources(server_shell PRIVATE ${PROJECT_SOURCE_DIR}/actors/runtime/libc/exhaustion_shell.c)

# The commit that --version prints, or "unknown" outside a git checkout.
find_package(Git QUIET)
set(git_sha "unknown")
if(Git_FOUND)
    execute_process(COMMAND ${GIT_EXECUTABLE} rev-parse --short=7 HEAD WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR}
        OUTPUT_VARIABLE sha OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET RESULT_VARIABLE failed)
    if(NOT failed)
        set(git_sha ${sha})
    endif()
endif()
set_source_files_properties(options/options_shell.c PROPERTIES COMPILE_DEFINITIONS QUORAL_GIT_SHA="${git_sha}")

add_executable(quorald main.c ${PROJECT_SOURCE_DIR}/actors/runtime/libc/assert_shell.c)
target_link_libraries(quorald PRIVATE server_shell)
set_target_properties(quorald PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
install(TARGETS quorald RUNTIME COMPONENT programs)

add_executable(quorald_man EXCLUDE_FROM_ALL man/main.c)
target_link_libraries(quorald_man PRIVATE server)
quoral_man(quorald.8 programs COMMAND quorald_man DEPENDS quorald_man)
