quoral_library(json_message runtime PkgConfig::JANSSON)
