quoral_library(grpc_gateway dns directory api console http json_message PkgConfig::NGHTTP2)
target_link_libraries(grpc_gateway_shell PUBLIC dns_shell runtime_shell net_shell tls_shell)
