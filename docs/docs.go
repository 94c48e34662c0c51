// Package docs embeds the manual's pages for users, so that highwater docs can print them.
package docs

import "embed"

// Pages has the seven parts of the manual, and the changelog.
//
//go:embed README.md changelog.md
//go:embed start concepts applications move operations fix runbooks reference
var Pages embed.FS
