package cli

import (
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
)

// runVersion prints the compatible Kafka release and the version of this build.
func runVersion(e *tool.Env) int {
	build := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		build = buildText(info)
	}
	e.Printf("highwater, compatible with Apache Kafka %s%s\n", kafka.Release, build)
	return 0
}

// buildText returns the release and the commit of a build. The go command records the release if it
// installs the module by version, or if the checkout has a tag. It records the commit if it builds
// from a checkout.
func buildText(info *debug.BuildInfo) string {
	var b strings.Builder
	if v := info.Main.Version; v != "" && v != "(devel)" {
		fmt.Fprintf(&b, ", release %s", v)
	}
	if commit := tool.BuildSetting(info, "vcs.revision"); commit != "" {
		fmt.Fprintf(&b, ", commit %s", commit)
		if tool.BuildSetting(info, "vcs.modified") == "true" {
			b.WriteString(" with changes")
		}
	}
	return b.String()
}
