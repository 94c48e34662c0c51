package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
)

// build is the static binary for one platform.
type build struct {
	os, arch string
	binary   []byte
	modules  []string  // the paths of the linked modules
	version  string    // without the "v": 1.2.3
	when     time.Time // of the commit; every file has it so that the same commit gives the same packages
}

// newBuild compiles the binary for a platform such as linux/amd64. path is where it is written.
func newBuild(platform, path string) (*build, error) {
	goos, arch, ok := strings.Cut(platform, "/")
	if !ok {
		return nil, fmt.Errorf("%q is not of the form OS/ARCH", platform)
	}
	c := exec.Command("go", "build", "-trimpath", "-buildvcs=auto", "-ldflags=-s -w", "-o", path, "./cmd/highwater")
	c.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+goos, "GOARCH="+arch)
	c.Stdout, c.Stderr = os.Stderr, os.Stderr
	if err := c.Run(); err != nil {
		return nil, fmt.Errorf("build for %s: %w", platform, err)
	}
	info, err := buildinfo.ReadFile(path)
	if err != nil {
		return nil, err
	}
	b := &build{os: goos, arch: arch, version: tool.Version, when: time.Unix(0, 0)}
	for _, m := range info.Deps {
		b.modules = append(b.modules, m.Path)
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.time" {
			if b.when, err = time.Parse(time.RFC3339, s.Value); err != nil {
				return nil, fmt.Errorf("parse commit time: %w", err)
			}
		}
	}
	if strings.HasSuffix(b.version, "-dev") { // so that dpkg takes a later commit for an upgrade
		b.version += b.when.UTC().Format(".20060102150405")
	}
	if strings.HasSuffix(info.Main.Version, "+dirty") {
		b.version += "+dirty"
	}
	b.binary, err = os.ReadFile(path)
	return b, err
}

// toolNames returns Kafka's names for the tools, such as kafka-topics.sh. They are the same as
// those created by `highwater links`.
var toolNames = sync.OnceValues(func() (names []string, err error) {
	dir, err := os.MkdirTemp("", "packaging-links-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if _, err := runHighwater("links", dir); err != nil {
		return nil, err
	}
	links, err := filepath.Glob(filepath.Join(dir, "*-*")) // all but highwater itself
	for _, l := range links {
		names = append(names, filepath.Base(l))
	}
	return names, err
})

// runHighwater runs a tool of this tree on this machine, and returns its output.
func runHighwater(args ...string) ([]byte, error) {
	// With the flags of newBuild, the packages it compiled for this machine are in the cache.
	c := exec.Command("go", append([]string{"run", "-trimpath", "./cmd/highwater"}, args...)...)
	c.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+runtime.GOOS, "GOARCH="+runtime.GOARCH)
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("highwater %s: %w", args[0], err)
	}
	return out, nil
}
