quoral_library(mvcc kv PkgConfig::LZ4
    SUBFOLDERS auth format maintenance meta read write)
