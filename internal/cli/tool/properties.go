package tool

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/transport/kube"
)

// Providers is where the config providers of this process read.
var Providers = config.Providers{Env: os.LookupEnv, File: os.ReadFile, Kubernetes: kube.OwnAccount.Data}

// ReadProperties reads a Java properties file. If a key appears more than once, its last value is
// returned at its first position. If the file doesn't exist, the error is a *JavaError.
func ReadProperties(path string) ([]client.Property, error) {
	p, err := LoadProperties(path)
	if err != nil {
		return nil, err
	}
	return inFileOrder(p), nil
}

func inFileOrder(p *config.Properties) (out []client.Property) {
	for _, k := range p.FileOrder() {
		v, _ := p.Get(k)
		out = append(out, client.Property{Key: k, Value: v})
	}
	return out
}

// ReadProperties is like the function of that name, but adds a hint to errors whose text is only
// the file's name. It leaves out the group.id of the default file, because a look at a topic would
// otherwise move that group's offsets.
func (e *Env) ReadProperties(path string) ([]client.Property, error) {
	props, err := ReadProperties(path)
	e.hintAt(path, err)
	if path == e.DefaultFile {
		props = slices.DeleteFunc(props, func(p client.Property) bool { return p.Key == "group.id" })
	}
	return props, err
}

func (e *Env) hintAt(path string, err error) {
	var j *client.JavaError
	if errors.As(err, &j) {
		switch j.Class {
		case "java.nio.file.NoSuchFileException":
			e.Hint = "The file " + path + " does not exist."
		case "java.nio.file.AccessDeniedException":
			e.Hint = "This user may not read the file " + path + "."
		}
	}
}

// ReadChanges is like ReadProperties, for a file whose entries become configs of the cluster. It
// refuses doubtful lines, and removes the blanks around values as --add-config does.
func (e *Env) ReadChanges(path string) ([]client.Property, error) {
	p, err := LoadProperties(path)
	if err != nil {
		e.hintAt(path, err)
		return nil, err
	}
	if doubts := p.SuspiciousLines(); len(doubts) > 0 {
		return nil, LineError(path, doubts[0].Line, errors.New(doubts[0].Text))
	}
	props := inFileOrder(p)
	for i := range props {
		props[i].Value = strings.TrimSpace(props[i].Value)
	}
	return props, nil
}

// LoadProperties is like ReadProperties, but returns the parser's own result.
func LoadProperties(path string) (*config.Properties, error) {
	b, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, &client.JavaError{Class: "java.nio.file.NoSuchFileException", Text: path}
	case errors.Is(err, fs.ErrPermission):
		return nil, &client.JavaError{Class: "java.nio.file.AccessDeniedException", Text: path}
	case err != nil:
		return nil, err
	}
	p, err := config.ParseProperties(b)
	if errors.Is(err, config.ErrUnmarkedUTF16) {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return p, client.ConfigException(err)
}

// LoadBroker reads a node's file, with the values of its config providers.
func LoadBroker(path string) (*config.Broker, error) {
	p, err := LoadProperties(path)
	if err != nil {
		return nil, err
	}
	if unresolved := p.ResolveAll(Providers); len(unresolved) > 0 {
		return nil, unresolved[0]
	}
	return config.NewBroker(p)
}

// KeepKafkaDirs lets a node keep using the log directories that Kafka created for it. Kafka reads
// every file as ISO 8859-1, so if log.dirs contains an umlaut in UTF-8, Kafka's data is in a
// directory with a different name. KeepKafkaDirs selects that directory if it is formatted and the
// one named in the file is not. Each returned warning is about one such directory.
func KeepKafkaDirs(p *config.Properties) (warnings []string) {
	formatted := func(dir string) bool {
		_, err := os.Stat(strings.TrimSpace(dir) + "/meta.properties")
		return err == nil
	}
	for _, key := range []string{"log.dir", "log.dirs", "metadata.log.dir"} {
		misread, ok := p.Misread(key)
		if !ok || misread == "" {
			continue
		}
		value, _ := p.Get(key)
		dirs, kafkas := strings.Split(value, ","), strings.Split(misread, ",")
		kept := false
		for i := range min(len(dirs), len(kafkas)) {
			if dirs[i] != kafkas[i] && !formatted(dirs[i]) && formatted(kafkas[i]) {
				warnings = append(warnings, fmt.Sprintf("%s names %s, and the data is in %s, because Kafka reads the file as ISO 8859-1; it stays there. "+
					"To move it, stop the node and rename the directory.", key, strings.TrimSpace(dirs[i]), strings.TrimSpace(kafkas[i])))
				dirs[i], kept = kafkas[i], true
			}
		}
		if kept {
			p.Set(key, strings.Join(dirs, ","))
		}
	}
	return warnings
}
