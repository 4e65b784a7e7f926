quoral_library(dns directory PkgConfig::LDNS m)
target_link_libraries(dns_shell PUBLIC runtime_shell net_shell)
