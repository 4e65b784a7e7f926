quoral_library(net messages PkgConfig::LIBMD)
target_link_libraries(net_shell PUBLIC base_shell)

# Separate libraries, so that libquoral, which uses only zmtp, does not load OpenSSL or zlib.
foreach(name http jwt pem tls zmtp)
    add_subdirectory(${name})
endforeach()
