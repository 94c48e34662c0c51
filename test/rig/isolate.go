package rig

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
)

const isolatedVariable = "HIGHWATER_RIG_ISOLATED"

// Isolate starts the program again in network and mount namespaces of its own, and returns there.
// Only loopback is left, so download and build first.
//
// A Link needs that. A Volume works without it, but a mount namespace that another program creates
// meanwhile keeps the file system and its caches alive.
func Isolate() error {
	if isolated() {
		return run("ip", "link", "set", "lo", "up")
	}
	if os.Geteuid() != 0 {
		return errors.New("modelled volumes, links and quotas need root")
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	command := append([]string{unshare, "--net", "--mount", self}, os.Args[1:]...)
	return syscall.Exec(unshare, command, append(os.Environ(), isolatedVariable+"=1"))
}

func isolated() bool { return os.Getenv(isolatedVariable) != "" }
