package apply

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/maintenance/manifest"
)

// fileReader reads each file once, also if several paths or links lead to it.
type fileReader struct {
	files *manifest.Files
	seen  map[string]bool
}

// readFiles reads files, directories with all below them, and standard input for "-".
func readFiles(files *manifest.Files, paths []string, stdin io.Reader) error {
	r := fileReader{files, map[string]bool{}}
	for _, path := range paths {
		var err error
		if path == "-" {
			err = r.readAll("standard input", stdin)
		} else if found := r.read(path, true); !found {
			err = fmt.Errorf("%s has no file that ends in .yaml, .yml or .json", path)
		}
		if err != nil {
			files.Errors = append(files.Errors, err)
		}
	}
	if files.Documents == 0 && files.Errors == nil { // a check for drift would pass
		return errors.New("the input is empty, as after a template has failed; it needs at least one resource")
	}
	return firstErrors(files.Errors)
}

// firstErrors joins errors. One mistake in a shared anchor may be repeated many times.
func firstErrors(all []error) error {
	const most = 50
	var distinct []error
	seen := map[string]bool{}
	for _, err := range all {
		if !seen[err.Error()] {
			seen[err.Error()], distinct = true, append(distinct, err)
		}
	}
	if len(distinct) > most {
		distinct = append(distinct[:most], fmt.Errorf("and %d more", len(distinct)-most))
	}
	return errors.Join(distinct...)
}

// read reports whether a path has led to a file or to an error. A file that can't be read must be
// an error, because --prune would remove its resources.
func (r fileReader) read(path string, named bool) (found bool) {
	fail := func(err error) bool {
		if err != nil {
			r.files.Errors = append(r.files.Errors, err)
		}
		return true
	}
	extension := strings.ToLower(filepath.Ext(path))
	mayHaveResources := slices.Contains([]string{".yaml", ".yml", ".json"}, extension)
	info, err := os.Stat(path)
	if err != nil { // a broken link without an extension may stand for a directory
		return (named || mayHaveResources || extension == "") && fail(err)
	}
	isResource := mayHaveResources && info.Mode().IsRegular()
	if !named && !info.IsDir() && !isResource {
		return false
	}
	id := realPath(path)
	if r.seen[id] {
		return true
	}
	r.seen[id] = true
	if !info.IsDir() {
		file, err := os.Open(path)
		if err != nil {
			return fail(err)
		}
		defer file.Close()
		return fail(r.readAll(path, file))
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return fail(err)
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") && r.read(filepath.Join(path, e.Name()), false) {
			found = true
		}
	}
	return found
}

// realPath returns the path itself for a pipe such as /dev/fd/63.
func realPath(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		if resolved, err := filepath.EvalSymlinks(absolute); err == nil {
			return resolved
		}
	}
	return path
}

// maxFile is enough for 200,000 topics.
const maxFile = 64 << 20

func (r fileReader) readAll(name string, from io.Reader) error {
	text, err := io.ReadAll(io.LimitReader(from, maxFile+1))
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	if len(text) > maxFile {
		return fmt.Errorf("%s has more than %d MiB; split it", name, maxFile>>20)
	}
	r.files.Read(name, text)
	return nil
}

// readPassword reads DIR/NAME/KEY, where Kubernetes would mount that key of a Secret.
func readPassword(dir string, u *manifest.User) (string, error) {
	relative := filepath.Join(u.Secret.Name, u.Secret.Key)
	switch {
	case !filepath.IsLocal(relative):
		return "", u.At.Errorf("the secret %s of user %s is outside of --secrets; name another with password.valueFrom.secretKeyRef", relative, u.Name)
	case dir == "":
		return "", u.At.Errorf("user %s needs a password; put it into DIR/%s, and add --secrets DIR", u.Name, relative)
	}
	path := filepath.Join(dir, relative)
	text, err := os.ReadFile(path)
	if err != nil {
		return "", u.At.Errorf("read the password of user %s: %w", u.Name, err)
	}
	password := strings.TrimRight(strings.TrimPrefix(string(text), "\ufeff"), "\r\n")
	if password == "" || strings.ContainsAny(password, "\r\n\x00") {
		return "", u.At.Errorf("%s must have the password of user %s as one line of UTF-8", path, u.Name)
	}
	return password, nil
}
