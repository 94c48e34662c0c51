package rig

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"syscall"
)

const (
	isolatedVariable  = "HIGHWATER_RIG_ISOLATED"
	ownMountsVariable = "HIGHWATER_RIG_OWN_MOUNTS"
)

// Isolate starts the program again in network and mount namespaces of its own, and returns there.
// Only loopback is left, so download and build first.
//
// A Link needs that. A Volume works without it, but a mount namespace that another program creates
// meanwhile keeps the file system and its caches alive.
func Isolate() error {
	if isolated() {
		return run("ip", "link", "set", "lo", "up")
	}
	return restartIn(isolatedVariable, "--net", "--mount")
}

// IsolateMounts is like Isolate, but keeps the network. That is enough for a Volume.
func IsolateMounts() error {
	if os.Getenv(ownMountsVariable) != "" {
		return nil
	}
	return restartIn(ownMountsVariable, "--mount")
}

// restartIn replaces the program with one that has new namespaces, and a variable that says so.
func restartIn(variable string, namespaces ...string) error {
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
	command := slices.Concat([]string{unshare}, namespaces, []string{self}, os.Args[1:])
	return syscall.Exec(unshare, command, append(os.Environ(), variable+"=1"))
}

func isolated() bool { return os.Getenv(isolatedVariable) != "" }
