quoral_library(peer runtime)
target_link_libraries(peer_shell PUBLIC curve_shell runtime_shell)
target_link_libraries(peer_shell PUBLIC tls_shell)
