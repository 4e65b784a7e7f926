# libquoral.so, libquoral.a and how they are installed, whether all of Quoral is built or the client alone.
# Given: the target quoral; own_archives, static libraries of which everything is in libquoral.a, and used_archives, of which
# only what those use is.
include(GNUInstallDirs)

# quoral.h and the headers that it includes, in the order of the man page.
set(quoral_h ${PROJECT_SOURCE_DIR}/client/quoral.h)
set(quoral_h_topics result client calls async scan cache watch lease lock service shards discovery pool sockets worker)
list(TRANSFORM quoral_h_topics REPLACE "(.+)" "${PROJECT_SOURCE_DIR}/client/quoral/\\1.h")

# libquoral.so: only the functions of these headers are visible.
target_include_directories(quoral INTERFACE
    $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/client> $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
target_link_options(quoral PRIVATE -Wl,--as-needed -Wl,--version-script=${CMAKE_CURRENT_SOURCE_DIR}/libquoral.map)
# A name lookup's thread can outlive its client, so dlclose must leave the code in place.
target_link_options(quoral PRIVATE -Wl,-z,nodelete)
set_target_properties(quoral PROPERTIES
    VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR} LINK_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/libquoral.map)

# libquoral.a: one object, in which everything but these functions is local, so that no name of ours is in the program's way.
set(static_library ${CMAKE_CURRENT_BINARY_DIR}/libquoral.a)
list(TRANSFORM own_archives REPLACE "(.+)" "$<TARGET_FILE:\\1>" OUTPUT_VARIABLE own_files)
list(TRANSFORM used_archives REPLACE "(.+)" "$<TARGET_FILE:\\1>" OUTPUT_VARIABLE used_files)
add_custom_command(
    OUTPUT ${static_library}
    COMMAND ${CMAKE_LINKER} -r -o quoral.o --whole-archive ${own_files} --no-whole-archive ${used_files}
    COMMAND ${CMAKE_OBJCOPY} --wildcard "--keep-global-symbol=quoral_[a-z]*" quoral.o
    COMMAND ${CMAKE_COMMAND} -E rm -f ${static_library}
    COMMAND ${CMAKE_AR} rcs ${static_library} quoral.o
    DEPENDS ${own_archives} ${used_archives}
    WORKING_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}
    VERBATIM)
add_custom_target(quoral_static ALL DEPENDS ${static_library})
# Both, for who wants to install them and nothing else.
add_custom_target(libquoral DEPENDS quoral quoral_static)

install(TARGETS quoral EXPORT quoral LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT client)
install(FILES ${static_library} DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT client)
install(FILES ${quoral_h} DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT client)
install(FILES ${quoral_h_topics} DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/quoral COMPONENT client)

# For pkg-config. The prefix is known when it is installed: --prefix may say another one than the build had.
install(CODE "
    set(libdir \"${CMAKE_INSTALL_LIBDIR}\")
    set(includedir \"${CMAKE_INSTALL_INCLUDEDIR}\")
    set(version \"${PROJECT_VERSION}\")
    set(template \"${CMAKE_CURRENT_SOURCE_DIR}/quoral.pc.in\")
    include(\"${CMAKE_CURRENT_SOURCE_DIR}/install_pc.cmake\")" COMPONENT client)

# For find_package.
set(package_directory ${CMAKE_INSTALL_LIBDIR}/cmake/quoral)
install(EXPORT quoral FILE quoral-targets.cmake NAMESPACE quoral:: DESTINATION ${package_directory} COMPONENT client)
include(CMakePackageConfigHelpers)
write_basic_package_version_file(${CMAKE_CURRENT_BINARY_DIR}/quoral-config-version.cmake COMPATIBILITY SameMajorVersion)
install(FILES quoral-config.cmake quoral-needs.cmake ${CMAKE_CURRENT_BINARY_DIR}/quoral-config-version.cmake
    DESTINATION ${package_directory} COMPONENT client)

# Not where Quoral is a part of another project, which may have a target `man` of its own.
if(COMMAND quoral_man)
    set(man_sources ${PROJECT_SOURCE_DIR}/client/man_intro.roff ${quoral_h_topics})
    quoral_man(quoral.h.3 client
        COMMAND awk -v version=${PROJECT_VERSION} -f ${PROJECT_SOURCE_DIR}/client/man.awk ${man_sources}
        DEPENDS ${PROJECT_SOURCE_DIR}/client/man.awk ${man_sources})
endif()
