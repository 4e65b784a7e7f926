# One library per folder. A core links only what architecture allows it to know.
add_subdirectory(runtime)
foreach(name election replicator wal_writer lease auth curve peer http json console)
    add_subdirectory(${name})
endforeach()
foreach(name applier keeper upkeep backup watch api directory dns grpc_gateway zmq_gateway)
    add_subdirectory(${name})
endforeach()
