package awsconf

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// files has the content of AWS's config and credentials files.
type files struct {
	sections map[string]section // by "profile NAME", "sso-session NAME" or "services NAME"
	paths    []string           // where they were looked for
	missing  error              // about a file that a variable names, and that doesn't exist
}

// section has keys in lower case. A key that is indented below "s3 =" begins with "s3.".
type section map[string]string

const (
	idKey     = "aws_access_key_id"
	secretKey = "aws_secret_access_key"
	tokenKey  = "aws_session_token"
)

// errFiles begins each error about a whole file.
var errFiles = errors.New("read AWS's profiles")

func readFiles() (*files, error) {
	f := &files{sections: map[string]section{}}
	if err := f.read("AWS_CONFIG_FILE", "config", ""); err != nil {
		return nil, err
	}
	if err := f.read("AWS_SHARED_CREDENTIALS_FILE", "credentials", "profile "); err != nil {
		return nil, err
	}
	f.respellDefault()
	return f, nil
}

// read adds a file, whose keys replace those that were read earlier. The file's headings lack the
// prefix.
func (f *files) read(pathVariable, name, prefix string) error {
	path, from := filePath(pathVariable, name)
	if path == "" {
		return nil
	}
	f.paths = append(f.paths, path)
	// A service's user often has no home, or one that it may not enter.
	if _, err := os.Stat(path); err != nil && from == "" {
		return nil
	}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		f.missing = fmt.Errorf("%s names %s, which doesn't exist", from, path)
		return nil
	} else if err != nil {
		return fmt.Errorf("%w: %w", errFiles, err)
	}
	sections, err := parse(data, prefix)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", errFiles, path, err)
	}
	for name, later := range sections {
		merged := section{}
		maps.Copy(merged, f.sections[name])
		if later.hasKeys() { // the parts of two keys don't make one
			maps.DeleteFunc(merged, func(key, _ string) bool { return key == idKey || key == secretKey || key == tokenKey })
		}
		maps.Copy(merged, later)
		f.sections[name] = merged
	}
	return nil
}

// filePath returns an empty path if the file has no place, and an empty from if nothing names it.
func filePath(pathVariable, name string) (path, from string) {
	path, from = setting(pathVariable)
	dir := home()
	if rest, ok := strings.CutPrefix(path, "~/"); ok && dir != "" {
		return filepath.Join(dir, rest), from
	}
	if path == "" && dir != "" {
		return filepath.Join(dir, ".aws", name), ""
	}
	return path, from
}

var (
	headingLine = regexp.MustCompile(`^\[([^\]]*)\](\s*[#;].*|[^=]*)$`)
	keyLine     = regexp.MustCompile(`^([^\s=:\[][^=:]*?)\s*[=:](.*)$`)
	nestedLine  = regexp.MustCompile(`^\w+\s*=`)
	comment     = regexp.MustCompile(`\s[#;].*`)
)

// parse refuses a line that it doesn't understand. After a broken heading, the following keys would
// otherwise go to another profile. Its errors quote no line, because that may be a secret.
func parse(data []byte, prefix string) (map[string]section, error) {
	text, err := config.DecodeText(data)
	if err != nil {
		return nil, err
	}
	sections := map[string]section{}
	var current section
	var parent string // the last key that isn't nested
	var parentIndent int
	for i, raw := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(string(text)), "\n") {
		raw = config.UTF8OrLatin1(raw)
		line := strings.TrimSpace(raw)
		indent := strings.Index(raw, line)
		isBelow := parent != "" && indent > parentIndent
		heading, pair := headingLine.FindStringSubmatch(line), keyLine.FindStringSubmatch(line)
		switch {
		case line == "" || line[0] == '#' || line[0] == ';':
		case heading != nil:
			name := sectionName(prefix + heading[1])
			if sections[name] == nil {
				sections[name] = section{}
			}
			current, parent = sections[name], ""
		case isBelow && parent == processKey && (pair == nil || strings.ContainsAny(pair[1], " /") || line[0] == '-'):
			current[parent] += " " + line
		// An ARN or a URL has a colon, so it would look like a pair without its key or its =.
		case pair == nil, strings.ContainsAny(pair[1], " \t"), isBelow && current[parent] == "" && !nestedLine.MatchString(line):
			return nil, fmt.Errorf("line %d is neither [NAME] nor KEY = VALUE", i+1)
		case current == nil:
			return nil, fmt.Errorf("line %d comes before the first [NAME]", i+1)
		default:
			key := strings.ToLower(pair[1])
			if isBelow && current[parent] == "" {
				key = parent + "." + key
			} else {
				parent, parentIndent = key, indent
			}
			current[key] = parseValue(key, pair[2])
		}
	}
	return sections, nil
}

// respellDefault lets a heading such as [Default] count, unless [default] names credentials.
func (f *files) respellDefault() {
	for _, name := range slices.Sorted(maps.Keys(f.sections)) {
		exact := f.sections[defaultSection]
		if name != defaultSection && strings.EqualFold(name, defaultSection) && !exact.namesCredentials() {
			merged := maps.Clone(f.sections[name])
			maps.Copy(merged, exact)
			f.sections[defaultSection] = merged
		}
	}
}

func (s section) namesCredentials() bool {
	return s.hasKeys() || s["role_arn"]+s["credential_source"]+s[processKey]+s["sso_account_id"]+s["login_session"] != ""
}

const defaultSection = "profile default"

func sectionName(heading string) string {
	kind, name, _ := strings.Cut(strings.Join(strings.Fields(heading), " "), " ")
	if name == "" && strings.EqualFold(kind, "default") {
		return "profile " + kind
	}
	return strings.ToLower(kind) + " " + unquote(name)
}

// parseValue leaves the quotes and comments of a command to splitCommand.
func parseValue(key, text string) string {
	if key == processKey {
		return strings.TrimSpace(text)
	}
	return unquote(strings.TrimSpace(comment.ReplaceAllString(text, "")))
}

func unquote(s string) string {
	if len(s) >= 2 && s[0] == s[len(s)-1] && (s[0] == '"' || s[0] == '\'') {
		return s[1 : len(s)-1]
	}
	return s
}

func (s section) hasKeys() bool { return s[idKey] != "" || s[secretKey] != "" }

// namedProfile returns an empty from if nothing names a profile.
func namedProfile() (name, from string) {
	for _, variable := range []string{"AWS_PROFILE", "AWS_DEFAULT_PROFILE"} {
		if name, from := setting(variable); name != "" {
			return name, from
		}
	}
	return "default", ""
}

func (f *files) profile(name string) section { return f.sections[sectionName("profile "+name)] }

// selected reads the profile that applies. A default profile that nobody has named may be nil.
func selected() (f *files, name string, _ section, err error) {
	name, from := namedProfile()
	if f, err = readFiles(); err != nil {
		return nil, name, nil, err
	}
	p := f.profile(name)
	if p == nil && from != "" {
		err = f.notFound(from, name)
	}
	return f, name, p, err
}

func (f *files) notFound(from, name string) error {
	return fmt.Errorf("%s names the profile %q, which is not in %s; its heading is [profile %[2]s] in the config file, or [%[2]s] in the credentials file",
		from, name, cmp.Or(strings.Join(f.paths, " or "), "any file, because the user has no home"))
}
