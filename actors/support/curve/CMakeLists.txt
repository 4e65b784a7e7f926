quoral_library(curve runtime zmtp)
target_link_libraries(curve_shell PUBLIC runtime_shell)
