add_subdirectory(service/render)
quoral_library(cli render http client_shell native_client_shell etcd_files yaml_text PkgConfig::ZMQ PkgConfig::CRYPTO m
    zmtp_shell bridge SUBFOLDERS commands commands/* print service)
add_subdirectory(service/bridge)
target_compile_definitions(cli PRIVATE QUORAL_VERSION="${PROJECT_VERSION}")

add_executable(quoralctl commands/main.c)
target_link_libraries(quoralctl PRIVATE cli)
set_target_properties(quoralctl PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
install(TARGETS quoralctl RUNTIME COMPONENT programs)

add_subdirectory(utl)
