package awsconf

// AWS's library skips a file that it can't open, and a line that it doesn't understand. A profile
// could so lose its role or its server, or get the keys of the next one. It also fails on settings
// that only other tools know. So it gets one text with the lines that matter from both files.

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// filter collects the text for the library, in the form of a config file.
type filter struct {
	name    string         // of the profile that applies
	keep    *regexp.Regexp // the keys that matter
	service string         // if set, an endpoint_url below "SERVICE =" replaces its profile's

	lines      []string
	paths      []string
	headings   map[string]bool // of the config file, as they are written
	missing    error           // about a file that a variable names, and that doesn't exist
	misspelled error           // about a heading such as [Default], with keys that matter
}

var (
	credentialKeys = regexp.MustCompile(`^(aws_(access_key_id|secret_access_key|(session|security)_token)|region|(role|sso)_\w+|source_profile|` +
		`credential_(source|process)|external_id|duration_seconds|mfa_serial|web_identity_token_file|login_session)$`)
	serverKeys = regexp.MustCompile(`^(region|endpoint_url|services|ignore_configured_endpoint_urls)$`)

	headingLine = regexp.MustCompile(`^\[([^\]]*)\]\s*([#;].*)?$`)
	keyLine     = regexp.MustCompile(`^(\w[\w.-]*)\s*([=:])(.*?)(\s[#;].*)?$`)
	// quotedOrComment finds the comment of a command, in which quotes count.
	quotedOrComment = regexp.MustCompile(`("(?:\\.|[^"\\])*"|'[^']*'|\\.)|\s[#;].*`)
)

// absent stands for a part of a key that a file lacks. The parts of two keys must not make one, so
// newKey precedes the parts in each file.
const (
	absent = "?"
	newKey = "aws_access_key_id = " + absent + "\naws_secret_access_key = " + absent + "\naws_session_token =\n"
)

// errFiles begins each error that leaves open whether a profile has credentials.
var errFiles = errors.New("read AWS's profiles")

// addFile adds the file that a variable names, or else the one in ~/.aws.
func (f *filter) addFile(pathVariable, name string) error {
	path, from := setting(pathVariable)
	named, dir := path != "", home()
	if rest, ok := strings.CutPrefix(cmp.Or(path, "~/.aws/"+name), "~/"); ok && dir != "" {
		path = filepath.Join(dir, rest)
	}
	f.paths = append(f.paths, cmp.Or(path, "~/.aws/"+name))
	// A service's user often has a home that doesn't exist, or that it may not enter.
	if _, err := os.Stat(path); err != nil && !named {
		return nil
	}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		f.missing = fmt.Errorf("%s names %s, which doesn't exist", from, path)
		return nil
	} else if err != nil {
		return fmt.Errorf("%w: %w", errFiles, err)
	}
	if data, err = config.DecodeText(data); err == nil {
		err = f.addLines(path, string(data), name == "config")
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", errFiles, path, err)
	}
	return nil
}

// addLines quotes no line in its errors, because that may be a secret. The library takes the last
// value of a key. So a line that others override goes to the top of its section.
func (f *filter) addLines(path, text string, isConfig bool) error {
	var section, parent string // parent is the last key that isn't nested
	var parentIndent int
	var parentIsEmpty bool
	top := map[string]int{} // in f.lines, by section
	for i, raw := range strings.Split(text, "\n") {
		line := strings.TrimSpace(raw)
		indent := strings.Index(raw, line)
		heading, pair := headingLine.FindStringSubmatch(line), keyLine.FindStringSubmatch(line)
		isBelow, applies := parent != "" && indent > parentIndent, section == "profile "+f.name
		isNested, isPair := isBelow && parentIsEmpty, pair != nil && pair[2] == "="
		var problem string
		switch {
		case strings.Contains(line, "\r"):
			problem = "has a carriage return without a line feed; save the file with LF or CRLF"
		case line == "" || line[0] == '#' || line[0] == ';':
		case heading != nil:
			section, problem = f.section(heading[1], isConfig)
			f.lines, parent, parentIsEmpty = append(f.lines, "["+section+"]", ""), "", false
			top[section] = cmp.Or(top[section], len(f.lines)-1)
		case isBelow && parent == processKey && !isPair && !(applies && strings.Contains(line, "=")):
			if f.keep.MatchString(parent) {
				f.lines[len(f.lines)-1] += command(" " + line)
			}
		// An ARN or a URL has a colon, so it would look like a pair without its key.
		case pair == nil, !isPair && isBelow && (parentIsEmpty || parent == processKey):
			problem = "is neither [NAME] nor KEY = VALUE; write each key with its value on one line"
		case section == "":
			problem = "comes before the first [NAME]"
		case applies && indent > 0 && !isBelow && parentIsEmpty && f.keep.MatchString(parent):
			problem = "would count as a part of the empty key before it; remove that key"
		case isNested && (parent != f.service || !strings.EqualFold(pair[1], "endpoint_url")):
		case isNested:
			// Other providers of S3 advise this in a profile, for a plug-in of AWS's CLI.
			endpoint := "endpoint_url=" + strings.TrimSpace(pair[3])
			if strings.HasPrefix(section, "services ") {
				endpoint = parent + "=\n  " + endpoint
			}
			f.lines = append(f.lines, endpoint)
			f.checkSpelling(path, section)
		default:
			value := strings.TrimSpace(pair[3])
			parent, parentIndent, parentIsEmpty = strings.ToLower(pair[1]), indent, value == ""
			if parent == processKey && !parentIsEmpty {
				value = command(strings.TrimSpace(pair[3] + pair[4]))
			}
			if f.keep.MatchString(parent) {
				f.addKey(&f.lines[top[section]], parent, value)
				f.checkSpelling(path, section)
			}
			isInBoth := !isConfig && applies && (f.headings[section] || (f.name == "default" && f.headings[f.name]))
			if isInBoth && (parent == "endpoint_url" || parent == "services") {
				problem = fmt.Sprintf("has %s of the profile %q, which AWS's tools would skip; move it to the config file", parent, f.name)
			}
		}
		if problem != "" {
			return fmt.Errorf("line %d %s", i+1, problem)
		}
	}
	return nil
}

// section returns a heading as the config file would have it.
func (f *filter) section(heading string, isConfig bool) (section, problem string) {
	heading = strings.Join(strings.Fields(heading), " ")
	if isConfig {
		f.headings[heading] = true
	}
	if !isConfig || strings.EqualFold(heading, "default") {
		heading = "profile " + heading
	}
	kind, name, _ := strings.Cut(heading, " ")
	bare := strings.Trim(name, `"'`)
	if bare == f.name && bare != name && !strings.Contains(name, " ") { // AWS's CLI quotes a name with a space
		problem = "has quotes, which would be misread by AWS's tools; remove them"
	} else if bare == f.name && strings.ContainsAny(bare, "#;") {
		problem = "has # or ; in the profile's name, which AWS's library takes for a comment; rename the profile"
	} else if f.name == "default" && f.headings["default"] && f.headings["profile default"] {
		problem = "would be misread by AWS's tools, because the file has both [default] and [profile default]; keep one"
	}
	return strings.ToLower(kind) + " " + strings.NewReplacer("#", "]]", ";", "]]").Replace(bare), problem
}

// command escapes a command, because the library would take its quotes and comments apart.
func command(text string) string {
	return url.QueryEscape(quotedOrComment.ReplaceAllString(text, "$1"))
}

// addKey writes no space before a value, because "#" would then begin a comment.
func (f *filter) addKey(top *string, key, value string) {
	switch key {
	case "aws_access_key_id", "aws_secret_access_key":
		if strings.Trim(value, `"'`) != "" {
			*top = newKey + strings.TrimPrefix(*top, newKey)
			f.lines = append(f.lines, key+"="+value)
		}
	case "aws_security_token": // the old name
		*top += "aws_session_token=" + value + "\n"
	case "endpoint_url":
		*top += key + "=" + value + "\n"
	default:
		f.lines = append(f.lines, key+"="+value)
	}
}

func (f *filter) checkSpelling(path, section string) {
	name := strings.TrimPrefix(section, "profile ")
	if name != "default" && strings.EqualFold(strings.TrimPrefix(name, "profile "), "default") {
		f.misspelled = fmt.Errorf("the heading of the default profile in %s is misspelled; write [default]", path)
	}
}
