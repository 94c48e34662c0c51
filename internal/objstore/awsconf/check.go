package awsconf

// AWS's library skips a file that it can't open, and a line that it doesn't understand. A profile
// could so lose its role or its server, or get the keys of the next one. Two checks prevent that:
//
//  1. Each file can be read, and each line is a heading, a key or a comment.
//  2. What the lines say about a profile's identity and server is what the library has found.

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	awsconfig "github.com/aws/aws-sdk-go-v2/config"

	"github.com/highwater/highwater/internal/config"
)

// files describes AWS's config and credentials files.
type files struct {
	config, credentials []string // a path or none, but not nil, which would mean the library's own
	missing             error    // about a file that a variable names, and that doesn't exist

	// written has the last value of each key, by heading in the config file's form. A key that is
	// indented below "s3 =" begins with "s3.".
	written map[string]map[string]string
	// decoded has the text of the files with a byte order mark, by path. The library would skip
	// their first line, or all of them in UTF-16.
	decoded map[string][]byte
}

// errFiles begins each error that leaves open whether a profile has credentials.
var errFiles = errors.New("read AWS's profiles")

func checkFiles() (f *files, err error) {
	f = &files{written: map[string]map[string]string{}, decoded: map[string][]byte{}}
	if f.config, err = f.checkFile("AWS_CONFIG_FILE", "config", ""); err == nil {
		f.credentials, err = f.checkFile("AWS_SHARED_CREDENTIALS_FILE", "credentials", "profile ")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errFiles, err)
	}
	return f, nil
}

// checkFile returns the file's path, if it has one. Its headings lack the prefix.
func (f *files) checkFile(pathVariable, name, prefix string) ([]string, error) {
	path, from := setting(pathVariable)
	named, dir := path != "", home()
	if rest, ok := strings.CutPrefix(path, "~/"); ok && dir != "" {
		path = filepath.Join(dir, rest)
	} else if !named && dir == "" {
		return []string{}, nil
	} else if !named {
		path = filepath.Join(dir, ".aws", name)
	}
	// A service's user often has a home that doesn't exist, or that it may not enter.
	if _, err := os.Stat(path); err != nil && !named {
		return []string{path}, nil
	}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		f.missing = fmt.Errorf("%s names %s, which doesn't exist", from, path)
		return []string{path}, nil
	} else if err != nil {
		return nil, err
	}
	text, err := config.DecodeText(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if !bytes.Equal(text, data) {
		f.decoded[path] = text
	}
	return []string{path}, f.checkLines(path, string(text), prefix)
}

var (
	headingLine = regexp.MustCompile(`^\[([^\]#;]*)\]\s*([#;].*)?$`)
	keyLine     = regexp.MustCompile(`^(\w[^\s=:]*)\s*([=:])(.*)$`)
	comment     = regexp.MustCompile(`\s[#;].*`)
)

// checkLines quotes no line in its errors, because that may be a secret.
func (f *files) checkLines(path, text, prefix string) error {
	var keys map[string]string
	var parent string // the last key that isn't nested
	var parentIndent int
	for i, raw := range strings.Split(text, "\n") {
		line := strings.TrimSpace(raw)
		indent := strings.Index(raw, line)
		isNested := indent > 0 && parent != "" && keys[parent] == ""
		heading, pair := headingLine.FindStringSubmatch(line), keyLine.FindStringSubmatch(line)
		switch {
		case strings.Contains(line, "\r"):
			return fmt.Errorf("%s: line %d has a carriage return without a line feed; save the file with LF or CRLF", path, i+1)
		case line == "" || line[0] == '#' || line[0] == ';':
		case heading != nil:
			name := sectionName(prefix + heading[1])
			if f.written[name] == nil {
				f.written[name] = map[string]string{}
			}
			keys, parent = f.written[name], ""
		case pair == nil && parent == processKey && indent > parentIndent:
			keys[parent] += " " + line
		// An ARN or a URL has a colon, so it would look like a pair without its key.
		case pair == nil, isNested && pair[2] == ":":
			return fmt.Errorf("%s: line %d is neither [NAME] nor KEY = VALUE", path, i+1)
		case keys == nil:
			return fmt.Errorf("%s: line %d comes before the first [NAME]", path, i+1)
		case isNested && indent <= parentIndent:
			return fmt.Errorf("%s: line %d would count as a part of the empty key before it; remove that key", path, i+1)
		case isNested:
			keys[parent+"."+strings.ToLower(pair[1])] = unquote(uncomment(pair[3]))
		default:
			parent, parentIndent = strings.ToLower(pair[1]), indent
			keys[parent] = uncomment(pair[3])
			if parent != processKey { // its quotes belong to its words
				keys[parent] = unquote(keys[parent])
			}
		}
	}
	return nil
}

// sectionName also understands headings that the library doesn't, so that their keys are missed.
func sectionName(heading string) string {
	kind, name, _ := strings.Cut(strings.Join(strings.Fields(heading), " "), " ")
	if name == "" && strings.EqualFold(kind, "default") {
		kind, name = "profile", kind
	}
	return strings.ToLower(kind) + " " + unquote(name)
}

func uncomment(s string) string { return strings.TrimSpace(comment.ReplaceAllString(s, "")) }

func unquote(s string) string {
	if len(s) >= 2 && s[0] == s[len(s)-1] && (s[0] == '"' || s[0] == '\'') {
		return s[1 : len(s)-1]
	}
	return s
}

func (f *files) keys(profile string) map[string]string { return f.written["profile "+profile] }

func (f *files) paths() string {
	if len(f.config)+len(f.credentials) == 0 {
		return "any file, because this user has no home"
	}
	return strings.Join(slices.Concat(f.config, f.credentials), " or ")
}

// checkProfile refuses a profile of which the library has lost a part, and so for its sources.
func (f *files) checkProfile(p *awsconfig.SharedConfig, isSource bool) error {
	written := f.keys(p.Profile)
	if (written[idKey] == "") != (written[secretKey] == "") {
		return f.halfKey(p.Profile)
	}
	var found [][2]string // the keys that count, with the library's values
	if !isSource {
		found = append(found, [][2]string{{"endpoint_url", p.BaseEndpoint}, {"services", p.ServicesSectionName}}...)
	}
	if !isSource || !p.Credentials.HasKeys() {
		found = append(found, [][2]string{{"role_arn", p.RoleARN}, {"source_profile", p.SourceProfileName}}...)
	}
	if p.Source == nil {
		found = append(found, [][2]string{
			{idKey, p.Credentials.AccessKeyID}, {secretKey, p.Credentials.SecretAccessKey}, {"credential_source", p.CredentialSource},
			{processKey, p.CredentialProcess}, {"web_identity_token_file", p.WebIdentityTokenFile},
			{"sso_account_id", p.SSOAccountID}, {"login_session", p.LoginSession},
		}...)
	} else if err := f.checkProfile(p.Source, true); err != nil {
		return err
	}
	for _, pair := range found {
		key, fix := pair[0], "write it in the config file, below the profile's only heading there, which has no quotes"
		if key == processKey {
			fix = `write it on one line, and don't both begin and end it with a quote ("\ " also stands for a space)`
		}
		if strings.Join(strings.Fields(written[key]), " ") != strings.Join(strings.Fields(pair[1]), " ") {
			return fmt.Errorf("%s of the profile %q in %s would be misread; %s", key, p.Profile, f.paths(), fix)
		}
	}
	return nil
}

// checkDefault refuses a heading such as [Default], if the machine's role would take its place.
func (f *files) checkDefault() error {
	for heading, keys := range f.written {
		name := strings.TrimPrefix(strings.TrimPrefix(heading, "profile "), "profile ")
		if heading != "profile default" && strings.EqualFold(name, "default") && len(keys) > 0 {
			return fmt.Errorf("the heading of the default profile in %s is misspelled; write [default]", f.paths())
		}
	}
	return nil
}
