package tool

import (
	"cmp"
	"runtime/debug"
)

// BuildSetting returns the build setting that the go command recorded under a key, or "".
func BuildSetting(info *debug.BuildInfo, key string) string {
	for _, s := range info.Settings {
		if s.Key == key {
			return s.Value
		}
	}
	return ""
}

// Commit returns the commit from which this binary was built, or "unknown".
func Commit() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return cmp.Or(BuildSetting(info, "vcs.revision"), "unknown")
	}
	return "unknown"
}
