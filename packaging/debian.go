package main

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// debianPackages has the programs, their libraries, and in base-files the texts of the licences.
var debianPackages = strings.Fields(`base-files bash busybox coreutils grep netcat-openbsd
	libbsd0 libc-bin libc6 libmd0 libpcre2-8-0 libtinfo6`)

// programs are taken from those packages. Debian's BusyBox lacks some of them, and options of the
// others that health checks use, such as nc -z and grep -P.
var programs = strings.Fields("bash busybox getent grep nc.openbsd nohup printenv sleep timeout")

// applets are the names under which BusyBox is installed.
var applets = strings.Fields(`[ ash awk base64 basename cat chgrp chmod chown clear cmp cp cut date dd df diff dirname du echo
	env expr false find free gunzip gzip head hexdump hostname id ifconfig ip kill killall less ln ls md5sum mkdir mkfifo mktemp
	more mv netstat nproc nslookup od paste pidof ping printf ps pwd readlink realpath rev rm rmdir sed seq sha256sum shuf sort
	stat stty sync tac tail tar tee telnet test top touch tr true tty uname uniq unzip uptime vi watch wc wget which whoami
	xargs yes zcat`)

// debianFiles returns the shell and its tools for an architecture, with their licences. They come
// from this machine's sources for apt, which checks their signatures and digests.
func debianFiles(arch string) (files []file, err error) {
	work, err := os.MkdirTemp("", "packaging-debian-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	if err := download(work, arch); err != nil {
		return nil, err
	}
	d := debianTree{root: filepath.Join(work, "root"), added: map[string]bool{}}
	for _, name := range debianPackages {
		if err := d.unpack(work, name); err != nil {
			return nil, err
		}
	}
	for _, name := range programs {
		if err := d.addELF("usr/bin/"+name, "bin/"+name); err != nil {
			return nil, err
		}
	}
	texts, err := os.ReadDir(filepath.Join(d.root, "usr/share/common-licenses"))
	if err != nil {
		return nil, err
	}
	for _, t := range texts {
		if _, err := d.add("usr/share/common-licenses/"+t.Name(), "share/common-licenses/"+t.Name(), 0o644); err != nil {
			return nil, err
		}
	}
	if _, err := d.add("etc/os-release", "lib/os-release", 0o644); err != nil {
		return nil, err
	}
	link := func(name, target string) { d.files = append(d.files, file{name: name, link: target, mode: 0o777}) }
	for _, dir := range []string{"bin", "sbin", "lib", "lib64"} {
		d.files = append(d.files, file{name: "usr/" + dir + "/", mode: 0o755})
		link(dir, "usr/"+dir)
	}
	for _, name := range applets {
		link("usr/bin/"+name, "busybox")
	}
	link("usr/bin/sh", "bash") // as in Confluent's image, whose health checks use /dev/tcp
	link("usr/bin/nc", "nc.openbsd")
	link("usr/bin/netcat", "nc.openbsd")
	return d.files, nil
}

// download gets the packages into dir. apt keeps its lists for this in the user's cache, so it
// needs no root and leaves the machine's own state alone.
func download(dir, arch string) error {
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	state := filepath.Join(cache, "highwater-packaging", arch)
	if err := os.MkdirAll(filepath.Join(state, "partial"), 0o755); err != nil {
		return err
	}
	apt := func(args ...string) error {
		for _, o := range []string{"APT::Architecture=" + arch, "APT::Architectures=" + arch, "Dir::State::Lists=" + state,
			"Dir::State::Status=/dev/null", "Dir::Cache=" + dir, "Acquire::Languages=none", "Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false"} {
			args = append(args, "-o", o)
		}
		c := exec.Command("apt-get", args...)
		c.Dir = dir
		if out, err := c.CombinedOutput(); err != nil {
			return fmt.Errorf("apt-get %s for %s: %w\n%s", args[0], arch, err, out)
		}
		return nil
	}
	// An update also fails because of sources that have nothing to do with these packages.
	updateErr := apt("update", "-q")
	if err := apt(append([]string{"download", "-q"}, debianPackages...)...); err != nil {
		return errors.Join(updateErr, err, errors.New("without Debian's apt-get, build the full image with docker build"))
	}
	return nil
}

// debianTree selects files from unpacked packages.
type debianTree struct {
	root  string
	files []file
	added map[string]bool // by name in the image
}

// unpack unpacks a package from dir. It adds its licence, and its description where scanners for
// vulnerabilities look for it. That also names the version of its source.
func (d *debianTree) unpack(dir, name string) error {
	debs, err := filepath.Glob(filepath.Join(dir, name+"_*.deb"))
	if err != nil || len(debs) != 1 {
		return fmt.Errorf("apt-get downloaded %d files for %s", len(debs), name)
	}
	if out, err := exec.Command("dpkg-deb", "--extract", debs[0], d.root).CombinedOutput(); err != nil {
		return fmt.Errorf("unpack %s: %w\n%s", name, err, out)
	}
	control, err := exec.Command("dpkg-deb", "--field", debs[0]).Output()
	if err != nil {
		return fmt.Errorf("describe %s: %w", name, err)
	}
	d.files = append(d.files, file{name: "var/lib/dpkg/status.d/" + name, mode: 0o644, body: control})
	licence := "share/doc/" + name + "/copyright"
	_, err = d.add("usr/"+licence, licence, 0o644)
	return err
}

// add adds the first file that matches pattern, below /usr or below /, and returns its contents.
func (d *debianTree) add(name, pattern string, mode int64) ([]byte, error) {
	usr, _ := filepath.Glob(filepath.Join(d.root, "usr", pattern))
	top, _ := filepath.Glob(filepath.Join(d.root, pattern))
	found := slices.Concat(usr, top)
	if len(found) == 0 {
		return nil, fmt.Errorf("no package in debianPackages has %s", pattern)
	}
	body, err := os.ReadFile(found[0])
	d.files, d.added[name] = append(d.files, file{name: name, mode: mode, body: body}), true
	return body, err
}

// addELF adds a program or a library, and all that it needs to run.
func (d *debianTree) addELF(name, pattern string) error {
	if d.added[name] {
		return nil
	}
	body, err := d.add(name, pattern, 0o755)
	if err != nil {
		return err
	}
	f, err := elf.NewFile(bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	needed, err := f.ImportedLibraries()
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	for i, library := range needed {
		needed[i] = "usr/lib/" + library
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			loader, err := io.ReadAll(p.Open())
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			needed = append(needed, "usr"+strings.TrimRight(string(loader), "\x00"))
		}
	}
	for _, library := range needed {
		if err := d.addELF(library, "lib/*-linux-gnu/"+path.Base(library)); err != nil {
			return err
		}
	}
	return nil
}
