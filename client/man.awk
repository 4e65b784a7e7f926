# Prints the man page quoral.h(3). The first file is the introduction, in roff. The others are headers, whose comments
# become text and whose declarations stay as they are.
#
#   awk -v version=0.6.0 -f man.awk man_intro.roff quoral/client.h quoral/calls.h

function escaped(line) {
    gsub(/\\/, "\\e", line)
    gsub(/-/, "\\-", line)
    gsub(/'/, "\\(aq", line)
    gsub(/`/, "\\(ga", line)
    gsub(/~/, "\\(ti", line)
    gsub(/\^/, "\\(ha", line)
    if (line ~ /^\./) line = "\\\\&" line
    return line
}

# Declarations are shown as written, other lines are filled.
function show(kind) {
    if (kind == shown) return
    if (shown == "code") print ".fi\n.RE"
    if (kind == "code") print ".sp\n.RS 4\n.nf"
    if (kind == "text") print ".PP"
    shown = kind
}

BEGIN {
    print ".TH QUORAL.H 3 \"\" \"Quoral " version "\""
    print ".SH NAME\nquoral.h \\- client library of Quoral, a replicated key\\-value store"
    print ".SH SYNOPSIS\n.B #include <quoral.h>\n.sp\nLink with \\fI\\-lquoral\\fR.\n.SH DESCRIPTION\n.nh\n.ad l"
}

NR == FNR { print; next }

# What only the compiler reads.
/^#pragma|^#include|^#ifdef __cplusplus/ { if (/__cplusplus/) skip = 1; next }
skip { if (/^#endif/) skip = 0; next }
/^#define QUORAL_(API|MUST_USE)/ { next }

# A section starts at each header's first line, "/* quoral/lease.h: leases. */", and at "/* ---- transactions ---- */".
FNR == 1 || /^\/\* ---- .* ---- \*\/$/ {
    show("")
    in_comment = !/\*\/$/
    sub(/^\/\* (----|quoral\/[a-z]+\.h:) /, ""); sub(/( ----|\.)( \*\/)?$/, "")
    print ".SH " escaped(toupper($0))
    next
}

/^\/\*/ { in_comment = 1; show("text"); sub(/^\/\* ?/, "") }
in_comment {
    ends = sub(/ ?\*\/$/, "")
    sub(/^ \* ?/, "")
    print $0 == "" ? ".PP" : escaped($0)
    if (ends) in_comment = 0
    next
}

/^$/ { if (shown == "code") print ""; next }
{
    gsub(/QUORAL_(API|MUST_USE) ?/, "")
    if ($0 != "") { show("code"); print escaped($0) }
}
END { show("") }
