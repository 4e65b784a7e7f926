# Generated code goes to the build tree, is compiled without our warnings and never to git.
set(generated ${PROJECT_BINARY_DIR}/generated)
set(protos etcd/kv etcd/rpc etcd/auth etcd/auth_names etcd/raft_internal etcd/health etcd/lock etcd/election membership join native peer)
set(proto_sources "")
foreach(proto ${protos})
    add_custom_command(
        OUTPUT ${generated}/${proto}.pb-c.c ${generated}/${proto}.pb-c.h
        COMMAND ${CMAKE_COMMAND} -E make_directory ${generated}/etcd
        COMMAND ${PROTOC_C} --c_out=${generated} -I ${CMAKE_CURRENT_SOURCE_DIR}
                ${CMAKE_CURRENT_SOURCE_DIR}/${proto}.proto
        DEPENDS ${proto}.proto
        VERBATIM)
    list(APPEND proto_sources ${generated}/${proto}.pb-c.c)
endforeach()
add_library(quoral_protos STATIC ${proto_sources})
target_include_directories(quoral_protos SYSTEM PUBLIC ${generated})
target_link_libraries(quoral_protos PUBLIC PkgConfig::PROTOBUF_C)

include(field_numbers.cmake)
generate_field_numbers(${generated})

quoral_library(messages base quoral_protos PkgConfig::JANSSON
    SUBFOLDERS actor peer raft_log services zmq)
add_subdirectory(json)
add_subdirectory(yaml)
