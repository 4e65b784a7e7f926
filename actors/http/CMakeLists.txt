quoral_library(http runtime PkgConfig::ZLIB PkgConfig::LIBMD)
