// Command packaging builds the artifacts that users install: archives and Debian packages
// (packaging package), and the container images (packaging image and packaging full-image). The
// Makefile runs it. The Dockerfile takes the files of the full image from packaging full-layer.
//
// To see what they contain, start reading at archive in package.go, minimalFiles in
// image_minimal.go and fullFiles in image_full.go. The texts in them are in the directory files.
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintf(os.Stderr, "packaging: %v\n", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	flags := flag.NewFlagSet("packaging", flag.ExitOnError)
	dir := flags.String("o", "dist", "the directory for the results")
	only := flags.String("platforms", "", "only these platforms, such as linux/amd64, with commas between them")
	if len(args) == 0 || flags.Parse(args[1:]) != nil || flags.NArg() > 0 {
		return fmt.Errorf("usage: packaging package|image|full-image|full-layer [-o DIR] [-platforms OS/ARCH,…]")
	}
	make, platforms := minimalImage.write, []string{"linux/amd64", "linux/arm64"}
	switch args[0] {
	case "package":
		make, platforms = makePackages, append(platforms, "darwin/amd64", "darwin/arm64")
	case "image":
	case "full-image", "full-layer":
		full, err := fullImage()
		if err != nil {
			return err
		}
		make = full.write
		if args[0] == "full-layer" {
			make = full.writeLayer
		}
	default:
		return fmt.Errorf("unknown command %q; use package, image, full-image or full-layer", args[0])
	}
	if *only != "" {
		platforms = strings.Split(*only, ",")
	}
	if err := os.MkdirAll(*dir, 0o755); err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "packaging-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	var builds []*build
	for _, p := range platforms {
		b, err := newBuild(p, filepath.Join(work, strings.ReplaceAll(p, "/", "-")))
		if err != nil {
			return err
		}
		builds = append(builds, b)
	}
	made, err := make(*dir, work, builds)
	for _, name := range made {
		fmt.Println(name)
	}
	return err
}
