quoral_library(etcd_files mvcc PkgConfig::CRYPTO PkgConfig::LZ4)
