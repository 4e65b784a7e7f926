# planted_sources(PATCH DIR INTO): the files that a patch touches, patched, below DIR; INTO is the list of them, to be
# given to a program in front of the library that has the originals. A patch that no longer applies fails the build.
find_program(PATCH_TOOL patch)

function(planted_sources patch dir into)
    if(NOT PATCH_TOOL)
        message(FATAL_ERROR "patch is not installed")
    endif()
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${patch})
    file(STRINGS ${patch} touched REGEX "^\\+\\+\\+ b/")
    if(NOT touched)
        message(FATAL_ERROR "${patch} must name files")
    endif()
    set(originals)
    set(patched)
    set(copies)
    foreach(line ${touched})
        string(REPLACE "+++ b/" "" file "${line}")
        list(APPEND originals ${PROJECT_SOURCE_DIR}/${file})
        list(APPEND patched ${dir}/${file})
        list(APPEND copies COMMAND ${CMAKE_COMMAND} -E copy ${PROJECT_SOURCE_DIR}/${file} ${dir}/${file})
    endforeach()
    get_filename_component(name ${patch} NAME_WE)
    add_custom_command(OUTPUT ${patched}
        ${copies}
        COMMAND ${PATCH_TOOL} --silent --no-backup-if-mismatch -p1 -d ${dir} -i ${patch}
        DEPENDS ${originals} ${patch}
        COMMENT "Planting ${name}" VERBATIM)
    set(${into} "${patched}" PARENT_SCOPE)
endfunction()

# planted_header(PATCH NAME INTO): the value of "NAME: value" in a patch's header; empty without such a line.
function(planted_header patch name into)
    file(STRINGS ${patch} lines REGEX "^${name}: ")
    string(REGEX REPLACE "^${name}: " "" value "${lines}")
    set(${into} "${value}" PARENT_SCOPE)
endfunction()

# planted_program(PATCH PREFIX SOURCE LIBRARY…): PREFIX_NAME is this program with the patched files in front of its
# libraries. The caller gets its name as `program`, and as `rule` what must be printed when the mistake is found.
function(planted_program patch prefix source)
    get_filename_component(name ${patch} NAME_WE)
    planted_header(${patch} Rule rule)
    if(NOT rule)
        message(FATAL_ERROR "${patch} must say 'Rule: REGEX'")
    endif()
    planted_sources(${patch} ${CMAKE_CURRENT_BINARY_DIR}/${name} patched)
    add_executable(${prefix}_${name} EXCLUDE_FROM_ALL ${patched} ${source})
    target_link_libraries(${prefix}_${name} PRIVATE ${ARGN})
    set(program ${prefix}_${name} PARENT_SCOPE)
    set(rule "${rule}" PARENT_SCOPE)
endfunction()
