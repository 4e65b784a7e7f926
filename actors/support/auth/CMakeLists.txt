quoral_library(auth runtime jwt PkgConfig::CRYPT)
