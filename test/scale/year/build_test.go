//go:build integration

package year

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// build compiles these tests with the fast clock into dir, and returns the program.
func build(dir string) (string, error) {
	installed, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", err
	}
	// An overlay can't name a file in the module cache, where a downloaded toolchain is. With
	// -trimpath, the link's changing name doesn't affect the build cache.
	root := filepath.Join(dir, "go")
	if err := os.Symlink(strings.TrimSpace(string(installed)), root); err != nil {
		return "", err
	}
	overlay, err := withoutSysmon(root, dir)
	if err != nil {
		return "", err
	}
	program := filepath.Join(dir, "year.test")
	cmd := exec.Command(filepath.Join(root, "bin", "go"), "test", "-c", "-o", program, "-trimpath", "-vet=off",
		"-tags", "integration,faketime", "-overlay", overlay, "-ldflags", "-checklinkname=0 -w")
	cmd.Env = append(os.Environ(), "GOROOT="+root, "CGO_ENABLED=0") // with cgo, the runtime never counts as idle
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return program, cmd.Run()
}

// withoutSysmon writes an overlay that turns the runtime's monitor thread off, as on WebAssembly.
//
// That thread also polls the sockets, but doesn't count as running. If the kernel pauses it right
// after a poll, the process seems idle, and hours may pass before a request is read. Without it, a
// system call that blocks would stop all goroutines.
func withoutSysmon(root, dir string) (overlay string, err error) {
	original := filepath.Join(root, "src", "runtime", "proc.go")
	source, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}
	constant := regexp.MustCompile(`(?m)^const haveSysmon = .*`)
	if !constant.Match(source) {
		return "", fmt.Errorf("%s has no constant haveSysmon; adapt withoutSysmon to this version of Go", original)
	}
	changed, overlay := filepath.Join(dir, "proc.go"), filepath.Join(dir, "overlay.json")
	list, err := json.Marshal(map[string]any{"Replace": map[string]string{original: changed}})
	return overlay, errors.Join(err, os.WriteFile(overlay, list, 0o600),
		os.WriteFile(changed, constant.ReplaceAll(source, []byte("const haveSysmon = false")), 0o600))
}
