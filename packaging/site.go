package main

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
)

// site has the files of the manual's site, with names below its top.
type site []file

// buildSite needs Node.js. It installs the packages of web unless they are there.
func buildSite(work string) (all site, _ error) {
	dir := filepath.Join(work, "site")
	commands := [][]string{{"run", "site", "--", "--outDir", dir}}
	if _, err := os.Stat("web/node_modules/vitepress"); err != nil {
		commands = append([][]string{{"ci", "--ignore-scripts", "--no-audit"}}, commands...)
	}
	for _, args := range commands {
		npm := exec.Command("npm", args...)
		npm.Dir, npm.Env = "web", append(os.Environ(), "SITE_BASE=/")
		if out, err := npm.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build the manual's site, which needs Node.js: %w\n%s", err, out)
		}
	}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		body, err := os.ReadFile(filepath.Join(dir, name))
		all = append(all, file{name: name, body: body, mode: 0o644})
		return err
	})
	return all, err
}

// below returns the files in a directory of a package.
func (s site) below(dir string) (files []file) {
	for _, f := range s {
		f.name = dir + "/" + f.name
		files = append(files, f)
	}
	return files
}
