foreach(name auth backup curve keeper maintenance peer)
    add_subdirectory(${name})
endforeach()
