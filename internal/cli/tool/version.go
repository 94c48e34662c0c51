package tool

import (
	"cmp"
	"regexp"
	"runtime/debug"

	"github.com/highwater/highwater/internal/kafka"
)

// Version is Highwater's own version. It ends in -dev between releases. The --version of Kafka's
// tools prints kafka.Release instead, because scripts compare it.
const Version = "0.7.0-dev"

// VersionLine returns the output of highwater version.
func VersionLine() string {
	return versionLine(revision(), buildSetting("vcs.modified") == "true")
}

func versionLine(commit string, modified bool) string {
	line := "highwater, compatible with Apache Kafka " + kafka.Release + ", release v" + Version
	if commit != "" {
		line += ", commit " + commit
	}
	if modified {
		line += " with changes"
	}
	return line
}

// Commit returns the commit from which this binary was built, or "unknown".
func Commit() string { return cmp.Or(revision(), "unknown") }

// revision returns the commit, or "". go install has no checkout, and records only the version of
// the module.
func revision() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	return cmp.Or(buildSetting("vcs.revision"), commitOf(info.Main.Version))
}

// commitOf returns the commit in a pseudo-version of a module, or "" for any other version.
func commitOf(version string) string {
	if m := regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`).FindStringSubmatch(version); m != nil {
		return m[1]
	}
	return ""
}

// buildSetting returns what the go command has recorded under a key, or "".
func buildSetting(key string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == key {
				return s.Value
			}
		}
	}
	return ""
}
