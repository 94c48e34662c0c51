package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"sync"
)

// shellTexts returns the completion script for each shell, and the compressed page as "manual".
var shellTexts = sync.OnceValues(func() (map[string][]byte, error) {
	texts := map[string][]byte{}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		var err error
		if texts[shell], err = runHighwater("completion", shell); err != nil {
			return nil, err
		}
	}
	page, err := runHighwater("manual")
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	_, err = z.Write(page)
	err = errors.Join(err, z.Close())
	texts["manual"] = out.Bytes()
	return texts, err
})

// shellFiles returns the completion scripts and the manual page below the directory share. zshDir
// is zsh's directory there, for which Debian has a name of its own. bash, fish and man look for a
// file with the program's name, so each of Kafka's names gets a link.
func shellFiles(share, zshDir string) ([]file, error) {
	texts, err := shellTexts()
	if err != nil {
		return nil, err
	}
	names, err := toolNames()
	files := []file{{name: share + "/zsh/" + zshDir + "/_highwater", body: texts["zsh"], mode: 0o644}}
	for _, kind := range []struct{ text, dir, suffix string }{
		{"bash", "/bash-completion/completions/", ""},
		{"fish", "/fish/vendor_completions.d/", ".fish"},
		{"manual", "/man/man1/", ".1.gz"},
	} {
		target := "highwater" + kind.suffix
		files = append(files, file{name: share + kind.dir + target, body: texts[kind.text], mode: 0o644})
		for _, n := range names {
			files = append(files, file{name: share + kind.dir + n + kind.suffix, link: target, mode: 0o777})
		}
	}
	return files, err
}
