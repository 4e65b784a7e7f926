quoral_library(yaml_text json_message PkgConfig::YAML)
