package standbyloop

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/tlsconf"
	"github.com/highwater/highwater/internal/vfs"
)

// clientFile is the file that highwater.standby.client.config names.
type clientFile struct {
	*clientconf.Config
	text  []byte
	lines *config.Properties
}

// readClientFile gives the defaults for an empty path.
func readClientFile(disk vfs.FS, path string) (c clientFile, err error) {
	if path != "" {
		if c.text, err = disk.ReadFile(path, 1<<20); err != nil {
			return c, err
		}
	}
	if c.lines, err = config.ParseProperties(c.text); err != nil {
		return c, fmt.Errorf("%s: %w", path, err)
	}
	c.Config, err = clientconf.New(clientconf.Admin, c.lines.Map())
	return c, err
}

// readWithStores also returns the warnings of the file's key store and trust store.
func readWithStores(disk vfs.FS, path string) (clientFile, []tlsconf.Warning, error) {
	c, err := readClientFile(disk, path)
	if err != nil || !config.UsesTLS(c.Protocol()) {
		return c, nil, err
	}
	stores, err := tlsconf.Load(c.Get)
	if err != nil {
		return c, nil, err
	}
	return c, stores.Warnings(), nil
}

// CheckClientFile reads a file as a connection would, and returns its errors and likely mistakes.
// It contacts nobody.
func CheckClientFile(disk vfs.FS, path string) (problems []error) {
	c, _, err := readWithStores(disk, path)
	if err != nil {
		return []error{err}
	}
	if config.UsesSASL(c.Protocol()) {
		problems = c.SASL(slog.New(slog.DiscardHandler)).CheckClient()
	}
	known := slices.Concat(clientconf.Admin.Names(), clientconf.Producer.Names(), clientconf.Consumer.Names())
	for _, key := range c.lines.Keys() {
		if why := c.suspect(key, known); why != "" {
			problems = append(problems, fmt.Errorf("line %d: %s", c.lines.Line(key), why))
		}
	}
	if len(c.lines.Keys()) == 0 {
		problems = append(problems, errors.New("the file sets nothing, so security.protocol is PLAINTEXT"))
	}
	return problems
}

// StoreWarnings returns the warnings of the stores that a file names, if it can be read.
func StoreWarnings(disk vfs.FS, path string) []tlsconf.Warning {
	c, warnings, err := readWithStores(disk, path)
	if err != nil {
		return nil
	}
	if config.UsesSASL(c.Protocol()) {
		warnings = append(warnings, c.SASL(nil).StoreWarnings()...)
	}
	return warnings
}

// suspect returns why a line probably doesn't do what was meant, or "".
func (c clientFile) suspect(key string, known []string) string {
	if !slices.Contains(known, key) {
		if meant := config.Nearest(strings.ToLower(key), known); meant != "" {
			return key + " is unknown; did you mean " + meant + "?"
		}
		return "the key is unknown" // it may be the rest of a password
	}
	lacksTLS := strings.HasPrefix(key, "ssl.") && !config.UsesTLS(c.Protocol())
	lacksSASL := strings.HasPrefix(key, "sasl.") && !config.UsesSASL(c.Protocol())
	switch {
	case lacksTLS, lacksSASL:
		return key + " has no effect, because security.protocol is " + c.Protocol()
	case strings.Contains(c.Get(key), "${"):
		return key + " has a variable, but config providers don't apply to this file"
	}
	return ""
}
