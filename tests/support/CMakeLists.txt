quoral_library(test_support zmtp server client wal_writer_shell etcd_files PkgConfig::CMOCKA PkgConfig::CRYPTO PkgConfig::NGHTTP2
    PkgConfig::SODIUM)
