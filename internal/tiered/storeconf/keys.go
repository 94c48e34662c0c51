package storeconf

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// keys reads the plug-in's keys, and keeps the first error.
type keys struct {
	prefix string
	values map[string]string
	read   []string
	err    *refusal
}

// refusal is a *config.RefuseError with its cause, if it has one.
type refusal []error

func (r *refusal) Error() string   { return (*r)[0].Error() }
func (r *refusal) Unwrap() []error { return *r }

// fail records an error. problem continues a sentence that begins with the key.
func (k *keys) fail(key, problem, hint string, cause ...error) {
	if k.err == nil {
		k.err = new(append(refusal{&config.RefuseError{Key: k.prefix + key, Text: k.prefix + key + " " + problem, Hint: hint}}, cause...))
	}
}

func (k *keys) text(key string) string {
	k.read = append(k.read, key)
	return k.values[key]
}

func (k *keys) required(key, what string) string {
	if k.text(key) == "" {
		k.fail(key, "is not set, but tiered storage needs it", "Set it to "+what+".")
	}
	return k.values[key]
}

func (k *keys) list(key string) (out []string) {
	for item := range strings.SplitSeq(k.text(key), ",") {
		item = strings.TrimSpace(item)
		if item != "" {
			out = append(out, item)
		}
	}
	return out
}

func (k *keys) flag(key string, byDefault bool) bool {
	text := strings.ToLower(k.text(key))
	if _, set := k.values[key]; !set {
		return byDefault
	}
	if text != "true" && text != "false" {
		k.fail(key, fmt.Sprintf("is %q", k.values[key]), "Use true or false.")
	}
	return text == "true"
}

func (k *keys) number(key string, byDefault, low, high int64) int64 {
	text := k.text(key)
	if text == "" {
		return byDefault
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < low || n > high {
		k.fail(key, fmt.Sprintf("is %q", text), fmt.Sprintf("Use a number from %d to %d.", low, high))
	}
	return n
}

// file returns the content of the file that a key names.
func (k *keys) file(key, what string) []byte {
	path := k.required(key, "a file with "+what)
	if strings.Contains(path, "-----BEGIN") { // the error below would show it
		k.fail(key, "contains a key instead of a path", "Put the key into a file.")
	}
	b, err := os.ReadFile(path)
	if err != nil {
		k.fail(key, "can't be read: "+err.Error(), "Name a file with "+what+" that the node's user may read.", err)
	}
	return b
}

// refuseUnread refuses a key that nothing has asked for.
func (k *keys) refuseUnread() {
	for _, key := range slices.Sorted(maps.Keys(k.values)) {
		if slices.Contains(k.read, key) {
			continue
		}
		hint := "Remove it, unless it stands for a setting that you need."
		if near := config.Nearest(key, k.read); near != "" {
			hint = "Did you mean " + k.prefix + near + "? If segments were uploaded with this file, remove the key instead: it had no effect on them."
		}
		k.fail(key, "is unknown, or belongs to another store or to a key pair that is not listed", hint)
	}
}
