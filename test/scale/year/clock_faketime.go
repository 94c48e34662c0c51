//go:build faketime

package year

import _ "unsafe" // for linkname

// This is the only file with the tag, so that the linters see all code without it.
//
//go:linkname clock runtime.faketime
