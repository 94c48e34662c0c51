package main

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// nfpm builds Debian packages. It is run as a command to keep its many dependencies out of go.mod.
const nfpm = "github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.45.2"

//go:embed files
var texts embed.FS

// text returns one of the embedded texts. pairs contains placeholders and their replacements.
func text(name string, pairs ...string) []byte {
	b, err := texts.ReadFile("files/" + name)
	if err != nil {
		panic(err) // the file is missing in the source
	}
	return []byte(strings.NewReplacer(pairs...).Replace(string(b)))
}

// makePackages writes an archive for each build, a Debian package for those for Linux, and
// SHA256SUMS.
func makePackages(dir, work string, builds []*build) (made []string, err error) {
	manual, err := buildSite(work)
	if err != nil {
		return nil, err
	}
	for _, b := range builds {
		name, err := makeArchive(dir, b, manual)
		if err != nil {
			return made, err
		}
		made = append(made, name)
		if b.os != "linux" {
			continue
		}
		if name, err = makeDeb(dir, work, b, manual); err != nil {
			return made, err
		}
		made = append(made, name)
	}
	var sums bytes.Buffer
	for _, name := range made {
		b, err := os.ReadFile(name)
		if err != nil {
			return made, err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(b), filepath.Base(name))
	}
	name := filepath.Join(dir, "SHA256SUMS")
	return append(made, name), os.WriteFile(name, sums.Bytes(), 0o644)
}

// licences returns the files that every package must contain.
func licences(dir string) ([]file, error) {
	var out []file
	for _, name := range []string{"LICENSE", "NOTICE"} {
		b, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		out = append(out, file{name: dir + "/" + name, body: b, mode: 0o644})
	}
	return out, nil
}

// archive returns the files of a .tar.gz with the layout of a Kafka distribution.
func archive(b *build, manual site) ([]file, error) {
	top := "highwater-" + b.version
	files, err := licences(top)
	if err != nil {
		return nil, err
	}
	links, err := toolLinks(top + "/bin")
	if err != nil {
		return nil, err
	}
	shells, err := shellFiles(top+"/share", "site-functions")
	if err != nil {
		return nil, err
	}
	files = append(files,
		file{name: top + "/bin/highwater", body: b.binary, mode: 0o755},
		file{name: top + "/config/server.properties", mode: 0o644, body: text("server.properties",
			"@DATA@", "# This one is relative to the directory in which the node is started.\nlog.dirs=data",
			"@LOG@", "# Without a file, the log only goes to standard output.\n#highwater.server.log.file=/var/log/highwater/server.log")})
	if b.os == "linux" {
		files = append(files, file{name: top + "/config/highwater.service", mode: 0o644,
			body: text("highwater.service", "@HOME@", "/opt/highwater", "@CONFIG@", "/opt/highwater/config/server.properties")})
		files = append(files, backupUnits(top+"/config", "/opt/highwater", "/opt/highwater/config")...)
		files = append(files, file{name: top + "/config/backup.env", mode: 0o600, body: text("backup.env", "@ETC@", "/opt/highwater/config")})
	}
	return slices.Concat(files, links, shells, manual.below(top+"/share/doc/manual")), nil
}

// backupUnits returns the units of a backup, in dir. etc is the directory of their settings.
func backupUnits(dir, home, etc string) (units []file) {
	for _, name := range []string{"highwater-backup.service", "highwater-backup-expire.service", "highwater-backup-expire.timer"} {
		units = append(units, file{name: dir + "/" + name, mode: 0o644, body: text(name, "@HOME@", home, "@ETC@", etc)})
	}
	return units
}

func makeArchive(dir string, b *build, manual site) (string, error) {
	files, err := archive(b, manual)
	if err != nil {
		return "", err
	}
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	if err := writeTar(z, files, b.when); err != nil {
		return "", err
	}
	if err := z.Close(); err != nil {
		return "", err
	}
	name := filepath.Join(dir, fmt.Sprintf("highwater-%s-%s-%s.tar.gz", b.version, b.os, b.arch))
	return name, os.WriteFile(name, out.Bytes(), 0o644)
}

// makeDeb writes a Debian package.
func makeDeb(dir, work string, b *build, manual site) (string, error) {
	root := filepath.Join(work, "deb-"+b.arch)
	files, err := licences("usr/share/doc/highwater")
	if err != nil {
		return "", err
	}
	links, err := toolLinks("usr/bin")
	if err != nil {
		return "", err
	}
	shells, err := shellFiles("usr/share", "vendor-completions")
	if err != nil {
		return "", err
	}
	files = append(files,
		file{name: "usr/bin/highwater", body: b.binary, mode: 0o755},
		file{name: "usr/lib/systemd/system/highwater.service", mode: 0o644, body: text("highwater.service", "@HOME@", "/usr", "@CONFIG@", "/etc/highwater/server.properties")})
	files = append(files, backupUnits("usr/lib/systemd/system", "/usr", "/etc/highwater")...)
	if err := writeTree(filepath.Join(root, "tree"), slices.Concat(files, links, shells, manual.below("usr/share/doc/highwater/manual"))); err != nil {
		return "", err
	}
	config := file{name: "server.properties", mode: 0o644, body: text("server.properties",
		"@DATA@", "log.dirs=/var/lib/highwater/data", "@LOG@", "highwater.server.log.file=/var/log/highwater/server.log")}
	scripts := []file{config, {name: "backup.env", mode: 0o600, body: text("backup.env", "@ETC@", "/etc/highwater")}}
	for _, s := range []string{"postinst", "prerm", "postrm"} {
		scripts = append(scripts, file{name: s, body: text(s), mode: 0o755})
	}
	if err := writeTree(root, scripts); err != nil {
		return "", err
	}
	about := fmt.Sprintf(`name: highwater
arch: %s
platform: linux
version: %q
section: database
priority: optional
maintainer: The Highwater authors <highwater@localhost>
description: |
  Server for Apache Kafka's clients, and Kafka's command-line tools
  One static binary that speaks Kafka's protocol and keeps Kafka's files.
license: Apache-2.0
mtime: %q
depends: [passwd, util-linux, init-system-helpers]
contents:
  - {type: tree, src: %[4]s/tree, dst: /}
  - {type: config|noreplace, src: %[4]s/server.properties, dst: /etc/highwater/server.properties, file_info: {mode: 0640}}
  - {type: config|noreplace, src: %[4]s/backup.env, dst: /etc/highwater/backup.env, file_info: {mode: 0600}}
scripts:
  postinstall: %[4]s/postinst
  preremove: %[4]s/prerm
  postremove: %[4]s/postrm
`, b.arch, b.version, b.when.UTC().Format("2006-01-02T15:04:05Z"), root)
	if err := os.WriteFile(filepath.Join(root, "nfpm.yaml"), []byte(about), 0o644); err != nil {
		return "", err
	}
	name := filepath.Join(dir, fmt.Sprintf("highwater-%s-%s.deb", b.version, b.arch))
	c := exec.Command("go", "run", nfpm, "package", "--packager", "deb", "--config", filepath.Join(root, "nfpm.yaml"), "--target", name)
	if out, err := c.CombinedOutput(); err != nil {
		return "", fmt.Errorf("nfpm: %w\n%s", err, out)
	}
	return name, nil
}
