package tool

import (
	"cmp"
	"runtime/debug"

	"github.com/highwater/highwater/internal/kafka"
)

// Version is Highwater's own version. It ends in -dev between releases. The --version of Kafka's
// tools prints kafka.Release instead, because scripts compare it.
const Version = "0.5.0-dev"

// VersionLine returns the output of highwater version.
func VersionLine() string {
	return versionLine(buildSetting("vcs.revision"), buildSetting("vcs.modified") == "true")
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
func Commit() string { return cmp.Or(buildSetting("vcs.revision"), "unknown") }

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
