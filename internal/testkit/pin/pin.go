package pin

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

const unreleased = "unreleased"

var writeVersion = flag.String("write-formats", "", "write the golden values of this version, or of "+unreleased)

// Formats has a package's formats. The keys identify them in the golden files.
type Formats map[string]Format

// golden is the content of a file.
type golden struct {
	JSON    map[string]json.RawMessage `json:",omitempty"`
	Names   map[string]string          `json:",omitempty"`
	Encoded map[string]encoded         `json:",omitempty"`
	// Types names the structs in these values, for package arch.
	Types []string `json:",omitempty"`
}

func (g *golden) formats() []string {
	return slices.Concat(slices.Sorted(maps.Keys(g.JSON)), slices.Sorted(maps.Keys(g.Names)), slices.Sorted(maps.Keys(g.Encoded)))
}

// Check reads each golden value and writes it again. It fails if anything has changed, or if a
// format has a field that no golden value sets.
func Check(t *testing.T, all Formats) {
	t.Helper()
	if *writeVersion != "" {
		if err := all.write("testdata", *writeVersion); err != nil {
			t.Fatal(err)
		}
	}
	if err := all.check("testdata"); err != nil {
		t.Error(err)
	}
}

func (all Formats) check(dir string) error {
	unpinned, err := all.compare(dir)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(unpinned)) {
		err = errors.Join(err, fmt.Errorf("%s: no golden value has %q; run make formats", name, unpinned[name]))
	}
	return err
}

// compare returns the fields and types of each format that no file has. The error lists changes.
func (all Formats) compare(dir string) (unpinned map[string][]string, changes error) {
	unpinned = map[string][]string{}
	for name, f := range all {
		unpinned[name] = slices.Concat(f.fields, f.types)
	}
	files, _ := filepath.Glob(fileOf(dir, "*")) // the pattern is valid
	for _, file := range files {
		var g golden
		text, err := os.ReadFile(file)
		if err == nil {
			err = json.Unmarshal(text, &g)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		for _, name := range g.formats() {
			f, listed := all[name]
			if !listed {
				changes = errors.Join(changes, fmt.Errorf("%s: the test no longer lists %q", file, name))
				continue
			}
			set, err := f.compare(&g, name)
			if err != nil {
				changes = errors.Join(changes, fmt.Errorf("%s: %s: %w", file, name, err))
			}
			unpinned[name] = slices.DeleteFunc(unpinned[name], func(part string) bool {
				return set[part] != "" || slices.Contains(g.Types, part)
			})
		}
	}
	maps.DeleteFunc(unpinned, func(_ string, parts []string) bool { return len(parts) == 0 })
	return unpinned, changes
}

// write gives a release's file all formats, and the unreleased one those that have grown. It never
// replaces a release's file.
func (all Formats) write(dir, version string) error {
	file := fileOf(dir, version)
	if _, err := os.Stat(file); err == nil && version != unreleased {
		return fmt.Errorf("%s exists, and a release's values never change", file)
	}
	if err := os.RemoveAll(fileOf(dir, unreleased)); err != nil {
		return err
	}
	unpinned, _ := all.compare(dir) // the check that follows reports the changes
	g := golden{JSON: map[string]json.RawMessage{}, Names: map[string]string{}, Encoded: map[string]encoded{}}
	for name, f := range all {
		wanted := version != unreleased || unpinned[name] != nil
		if wanted && f.add != nil {
			f.add(&g, name)
			g.Types = append(g.Types, f.types...)
		}
	}
	if len(g.formats()) == 0 {
		return nil
	}
	slices.Sort(g.Types)
	g.Types = slices.Compact(g.Types)
	return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file, append(toJSON(g), '\n'), 0o644))
}

func fileOf(dir, version string) string { return filepath.Join(dir, "formats-"+version+".json") }

func toJSON(v any) []byte {
	text, err := json.MarshalIndent(v, "", "\t")
	if err != nil {
		panic(err) // a stored type is plain data
	}
	return text
}
