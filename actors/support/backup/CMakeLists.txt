quoral_library(backup runtime mvcc etcd_files PkgConfig::CRYPTO)
