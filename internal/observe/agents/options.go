package agents

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// options holds the settings of an agent that have not been applied yet. One that is left over at
// the end may be a restriction, so the port stays closed.
type options map[string]string

func (o options) take(key string) string {
	value := o[key]
	delete(o, key)
	return value
}

// below returns the key of a section or a list, and the keys in it, as far as they are set.
func (o options) below(section string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(o)), func(key string) bool { return !strings.HasPrefix(key+".", section+".") })
}

// takeAll takes a section or a list, and joins its values with commas.
func (o options) takeAll(section string) string {
	var values []string
	for _, key := range o.below(section) {
		values = append(values, o.take(key))
	}
	return strings.Join(values, ",")
}

// takeSwitch takes a restriction. It is on unless it is clearly off.
func (o options) takeSwitch(key string) bool {
	return !slices.Contains([]string{"", "false", "no", "off"}, strings.ToLower(strings.TrimSpace(o.take(key))))
}

func (o options) checkAllTaken() error {
	if len(o) > 0 {
		return fmt.Errorf("%s is not supported", slices.Sorted(maps.Keys(o))[0])
	}
	return nil
}

// environment looks up the node's variables.
type environment func(name string) string

// property returns one of Java's system properties.
func (e environment) property(name string) (value string) {
	for _, option := range config.JavaOptions(e) {
		if v, ok := strings.CutPrefix(option, "-D"+name+"="); ok {
			value = strings.Trim(v, `"'`)
		}
	}
	return value
}

func (p *Port) setAddress(host, port string) error {
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return fmt.Errorf("%q is not a port", port)
	}
	p.Host, p.Number = strings.Trim(host, "[]"), int(n)
	return nil
}
