package config

import "strings"

// HideURLSecrets returns a value for a log. If it is a URL, its login and its query are hidden. It
// needn't be a valid one: a password often has characters that nobody has escaped.
func HideURLSecrets(value string) string {
	scheme, rest, isURL := strings.Cut(value, "://")
	if !isURL {
		return value
	}
	login, query := strings.LastIndex(rest, "@"), strings.Index(rest, "?")
	if query >= 0 && query < login { // either character may be part of a secret
		return scheme + "://" + Hidden
	}
	if query >= 0 {
		rest = rest[:query+1] + Hidden
	}
	if login >= 0 {
		rest = Hidden + rest[login:]
	}
	return scheme + "://" + rest
}
