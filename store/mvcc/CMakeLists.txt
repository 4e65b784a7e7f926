quoral_library(mvcc kv PkgConfig::LZ4)
