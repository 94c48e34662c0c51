// Command kmsgcheck compares franz-go's kmsg with the message vectors. It decodes each, encodes it
// again, and compares the bytes and the value of every field. It prints what differs.
//
//	kmsgcheck [-names] DIR      DIR holds apis.json and messages-*.jsonl.gz
package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"sort"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type vector struct {
	API      int16           `json:"api"`
	Name     string          `json:"name"`
	Type     string          `json:"type"`
	Version  int16           `json:"version"`
	Header   int16           `json:"headerVersion"`
	Case     string          `json:"case"`
	Unstable bool            `json:"unstable"`
	Hex      string          `json:"hex"`
	JSON     json.RawMessage `json:"json"`
	Unknown  []struct {
		Path string `json:"path"`
		Tag  uint32 `json:"tag"`
		Hex  string `json:"hex"`
	} `json:"unknown"`
	// Of the vectors with wrong bytes.
	Exception string `json:"exception"`
	Rest      int    `json:"rest"`
	Encodes   string `json:"encodes"`

	bytes []byte
	value *object
}

type api struct {
	API         int16  `json:"api"`
	Name        string `json:"name"`
	Min         int16  `json:"min"`
	Max         int16  `json:"max"`
	MaxUnstable int16  `json:"maxUnstable"`
	Removed     bool   `json:"removed"`
}

type message interface {
	SetVersion(int16)
	GetVersion() int16
	MaxVersion() int16
	IsFlexible() bool
	AppendTo([]byte) []byte
	ReadFrom([]byte) error
}

func blank(kind string, key int16) message {
	if kind == "request" {
		if m := kmsg.RequestForKey(key); m != nil {
			return m
		}
	} else if m := kmsg.ResponseForKey(key); m != nil {
		return m
	}
	return nil
}

var report []string

func say(format string, args ...any) { report = append(report, fmt.Sprintf(format, args...)) }

func main() {
	names := flag.Bool("names", false, "also print the fields whose names differ")
	flag.Parse()
	dir := flag.Arg(0)
	var apis []api
	text, err := os.ReadFile(filepath.Join(dir, "apis.json"))
	check(err)
	check(json.Unmarshal(text, &apis))
	fmt.Println("## versions")
	for _, a := range apis {
		req := kmsg.RequestForKey(a.API)
		switch {
		case a.Removed:
		case req == nil:
			fmt.Printf("%d %s: not in kmsg; 4.4 has v%d-%d\n", a.API, a.Name, a.Min, a.MaxUnstable)
		case req.MaxVersion() != a.MaxUnstable || a.Max != a.MaxUnstable:
			fmt.Printf("%d %s: 4.4 v%d-%d (unstable to %d), kmsg to %d\n", a.API, a.Name, a.Min, a.Max, a.MaxUnstable, req.MaxVersion())
		}
	}
	for key := int16(0); key <= kmsg.MaxKey; key++ {
		if kmsg.RequestForKey(key) != nil && !has(apis, key) {
			fmt.Printf("%d %s: in kmsg, not in 4.4\n", key, kmsg.NameForKey(key))
		}
	}
	vectors, headers := 0, 0
	for _, file := range []string{"messages-requests.jsonl.gz", "messages-responses.jsonl.gz", "messages-removed.jsonl.gz"} {
		groups := map[string][]*vector{}
		var order []string
		read(filepath.Join(dir, file), func(v *vector) {
			vectors++
			k := fmt.Sprintf("%d %s %s", v.API, v.Name, v.Type)
			if groups[k] == nil {
				order = append(order, k)
			}
			groups[k] = append(groups[k], v)
		})
		for _, k := range order {
			report = nil
			m := group(groups[k])
			if len(report) > 0 {
				fmt.Printf("## %s (%s)\n", k, file)
				for _, r := range report {
					fmt.Println("  " + r)
				}
			}
			if *names && m != nil {
				for _, p := range sorted(m.names) {
					fmt.Printf("name %s: %s = %s\n", k, p, m.names[p])
				}
			}
		}
	}
	fmt.Println("## records")
	records(dir)
	fmt.Println("## wrong bytes")
	read(filepath.Join(dir, "messages-invalid.jsonl.gz"), odd)
	fmt.Println("## batches")
	batches(dir)
	fmt.Println("## headers")
	read(filepath.Join(dir, "messages-headers.jsonl.gz"), func(v *vector) {
		headers++
		m := blank("request", v.API)
		if m == nil {
			return
		}
		m.SetVersion(v.Version)
		flexible := m.IsFlexible()
		if (v.Type == "requestHeader" && flexible != (v.Header == 2)) || (v.Type == "responseHeader" && (flexible && v.API != 18) != (v.Header == 1)) {
			fmt.Printf("%s v%d: header version %d, kmsg flexible %v\n", v.Name, v.Version, v.Header, flexible)
		}
	})
	fmt.Printf("%d vectors, %d headers\n", vectors, headers)
}

// records checks the few record schemas that kmsg has.
func records(dir string) {
	type record interface {
		AppendTo([]byte) []byte
		ReadFrom([]byte) error
	}
	kinds := map[string]func() record{
		"LegacyOffsetCommitKey":        func() record { return new(kmsg.OffsetCommitKey) },
		"OffsetCommitKey":              func() record { return new(kmsg.OffsetCommitKey) },
		"LegacyOffsetCommitValue":      func() record { return new(kmsg.OffsetCommitValue) },
		"OffsetCommitValue":            func() record { return new(kmsg.OffsetCommitValue) },
		"GroupMetadataKey":             func() record { return new(kmsg.GroupMetadataKey) },
		"GroupMetadataValue":           func() record { return new(kmsg.GroupMetadataValue) },
		"TransactionLogKey":            func() record { return new(kmsg.TxnMetadataKey) },
		"TransactionLogValue":          func() record { return new(kmsg.TxnMetadataValue) },
		"EndTxnMarker":                 func() record { return new(kmsg.EndTxnMarker) },
		"ControlRecordTypeSchema":      func() record { return new(kmsg.ControlRecordKey) },
		"ConsumerProtocolSubscription": func() record { return new(kmsg.ConsumerMemberMetadata) },
		"ConsumerProtocolAssignment":   func() record { return new(kmsg.ConsumerMemberAssignment) },
		"DefaultPrincipalData":         func() record { return new(kmsg.DefaultPrincipalData) },
	}
	checked := 0
	for _, file := range []string{"records-coordinator.jsonl.gz", "records-raft.jsonl.gz", "records-other.jsonl.gz"} {
		wrong, occ := map[string]map[int16]bool{}, map[string][]occurrence{}
		read(filepath.Join(dir, file), func(v *vector) {
			blank := kinds[v.Name]
			if blank == nil {
				return
			}
			checked++
			m := blank()
			what := ""
			if err := m.ReadFrom(v.bytes); err != nil {
				what = "cannot be decoded: " + err.Error()
			} else if got := m.AppendTo(nil); !bytes.Equal(got, v.bytes) {
				what = "encodes otherwise than it was decoded from"
			} else {
				occ[v.Name] = append(occ[v.Name], occurrence{v.Version, v.value, reflect.ValueOf(m).Elem()})
			}
			if what != "" {
				k := v.Name + ": " + what
				if wrong[k] == nil {
					wrong[k] = map[int16]bool{}
				}
				wrong[k][v.Version] = true
			}
		})
		for _, k := range sorted(wrong) {
			fmt.Printf("  v%s of %s\n", ranges(wrong[k]), k)
		}
		for _, name := range sorted(occ) {
			match := &matcher{map[string]string{}, map[string]string{}, map[string][]int{}}
			match.structs("", "", nil, occ[name])
			for _, p := range sorted(match.missing) {
				fmt.Printf("  %s: field %s: %s\n", name, p, match.missing[p])
			}
		}
	}
	fmt.Printf("  %d record vectors\n", checked)
}

// odd says where kmsg takes bytes otherwise than Kafka does.
func odd(v *vector) {
	m := blank(v.Type, v.API)
	m.SetVersion(v.Version)
	err := m.ReadFrom(v.bytes)
	switch {
	case err != nil && v.Exception == "":
		fmt.Printf("  %s v%d, %s: Kafka accepts, kmsg: %v\n", v.Name, v.Version, v.Case, err)
	case err == nil && v.Exception != "":
		fmt.Printf("  %s v%d, %s: Kafka refuses (%s), kmsg accepts\n", v.Name, v.Version, v.Case, v.Exception)
	case err == nil:
		want := v.bytes[:len(v.bytes)-v.Rest]
		if v.Encodes != "" {
			want, _ = hex.DecodeString(v.Encodes)
		}
		if got := m.AppendTo(nil); !bytes.Equal(got, want) {
			fmt.Printf("  %s v%d, %s: both accept, with different values: Kafka encodes %s, kmsg %s\n", v.Name, v.Version, v.Case, short(want), short(got))
		}
	}
}

func short(b []byte) string {
	if len(b) > 60 {
		return fmt.Sprintf("%x… (%d bytes)", b[:60], len(b))
	}
	return fmt.Sprintf("%x", b)
}

func group(vs []*vector) *matcher {
	kind, key := vs[0].Type, vs[0].API
	if blank(kind, key) == nil {
		say("not in kmsg")
		return nil
	}
	broken := map[string]map[int16]bool{}
	note := func(what string, v int16) {
		if broken[what] == nil {
			broken[what] = map[int16]bool{}
		}
		broken[what][v] = true
	}
	var occ []occurrence
	top := int16(0)
	for _, v := range vs {
		m := blank(kind, key)
		m.SetVersion(v.Version)
		top = max(top, v.Version)
		over := ""
		if v.Version > m.MaxVersion() {
			over = " (above MaxVersion)"
		}
		if strings.HasPrefix(v.Case, "default") || strings.HasPrefix(v.Case, "nested") {
			kafka := blank(kind, key)
			kafka.SetVersion(v.Version)
			if kafka.ReadFrom(v.bytes) == nil {
				if strings.HasPrefix(v.Case, "nested") {
					nest(reflect.ValueOf(m).Elem())
				}
				defaults(m, reflect.ValueOf(m).Elem(), reflect.ValueOf(kafka).Elem(), "", func(what string) { note(what+over, v.Version) })
			}
			m = blank(kind, key)
			m.SetVersion(v.Version)
		}
		if err := m.ReadFrom(v.bytes); err != nil {
			note(fmt.Sprintf("cannot be decoded: %v%s", err, over), v.Version)
			continue
		}
		if got := m.AppendTo(nil); !bytes.Equal(got, v.bytes) {
			what := "encodes otherwise than it was decoded from"
			if len(got) < len(v.bytes) {
				what = "encodes shorter than it was decoded from"
			}
			note(what+over, v.Version)
			if os.Getenv("SHOW") != "" {
				fmt.Printf("%s %s v%d %s\n want %x\n got  %x\n json %s\n", v.Name, v.Type, v.Version, v.Case, v.bytes, got, v.JSON)
			}
		}
		for _, u := range v.Unknown {
			if !hasTag(reflect.ValueOf(m).Elem(), u.Tag, u.Hex) {
				note("loses an unknown tagged field at "+u.Path+over, v.Version)
			}
		}
		occ = append(occ, occurrence{v.Version, v.value, reflect.ValueOf(m).Elem()})
	}
	for _, what := range sorted(broken) {
		say("v%s: %s", ranges(broken[what]), what)
	}
	match := &matcher{map[string]string{}, map[string]string{}, map[string][]int{}}
	match.structs("", "", nil, occ)
	for _, p := range sorted(match.missing) {
		say("field %s: %s", p, match.missing[p])
	}
	tags(vs, match, top)
	return match
}

// tags checks that no tagged field is written at a version that does not have it: messages decoded
// at the highest version, with every tagged field set, are encoded at the lower ones.
func tags(vs []*vector, match *matcher, top int16) {
	fields := map[string]map[int16]bool{} // path → versions that have it
	bare := map[string]bool{}             // path present when nothing tagged is set, at the highest version
	for _, v := range vs {
		paths(v.value, "", func(p string) {
			if fields[p] == nil {
				fields[p] = map[int16]bool{}
			}
			fields[p][v.Version] = true
			if v.Version == top && strings.Contains(v.Case, "untagged") {
				bare[p] = true
			}
		})
	}
	wrong := map[string]map[int16]bool{}
	note := func(what string, v int16) {
		if wrong[what] == nil {
			wrong[what] = map[int16]bool{}
		}
		wrong[what][v] = true
	}
	for _, full := range vs {
		if full.Version != top || !strings.Contains(full.Case, "one") {
			continue
		}
		for _, low := range versions(vs) {
			if low == top {
				continue
			}
			m := blank(full.Type, full.API)
			m.SetVersion(top)
			if m.ReadFrom(full.bytes) != nil {
				continue
			}
			m.SetVersion(low)
			if !m.IsFlexible() {
				continue
			}
			encoded := m.AppendTo(nil)
			back := blank(full.Type, full.API)
			back.SetVersion(low)
			if err := back.ReadFrom(encoded); err != nil {
				note(fmt.Sprintf("cannot decode what it encoded from v%d's value: %v", top, err), low)
				continue
			}
			if n := countUnknown(reflect.ValueOf(back).Elem()); n > 0 {
				note(fmt.Sprintf("writes %d tagged field(s) that it does not itself know at that version", n), low)
			}
			for p, have := range fields {
				if have[low] || !have[top] || bare[p] {
					continue
				}
				if at, ok := match.pairs[p]; ok && set(reflect.ValueOf(back).Elem(), at) {
					note("writes tagged field "+p+" at a version that lacks it", low)
				}
			}
		}
		break
	}
	for _, what := range sorted(wrong) {
		say("v%s: %s", ranges(wrong[what]), what)
	}
}

func paths(v any, at string, f func(string)) {
	switch v := v.(type) {
	case *object:
		for _, k := range v.keys {
			f(at + k)
			paths(v.values[k], at+k+".", f)
		}
	case []any:
		for _, x := range v {
			paths(x, at, f)
		}
	}
}

// set says whether the field at the index path is other than its default anywhere.
func set(v reflect.Value, at []int) bool {
	for v.Kind() == reflect.Pointer {
		if v.IsNil() {
			return false
		}
		v = v.Elem()
	}
	if v.Kind() == reflect.Slice {
		for i := range v.Len() {
			if set(v.Index(i), at) {
				return true
			}
		}
		return false
	}
	f := v.Field(at[0])
	if len(at) > 1 {
		return set(f, at[1:])
	}
	fresh := reflect.New(v.Type())
	if d, ok := fresh.Interface().(interface{ Default() }); ok {
		d.Default()
	}
	return !reflect.DeepEqual(f.Interface(), fresh.Elem().Field(at[0]).Interface())
}

// nest puts one new element into every array of structs.
func nest(v reflect.Value) {
	for i := range v.NumField() {
		f := v.Field(i)
		if f.Kind() == reflect.Struct {
			nest(f)
		}
		if f.Kind() != reflect.Slice || f.Type().Elem().Kind() != reflect.Struct {
			continue
		}
		one := reflect.New(f.Type().Elem())
		if d, ok := one.Interface().(interface{ Default() }); ok {
			d.Default()
		}
		nest(one.Elem())
		f.Set(reflect.Append(f, one.Elem()))
	}
}

// defaults says where a new kmsg message differs, on the wire, from what Kafka's new message
// decodes to.
func defaults(m message, fresh, kafka reflect.Value, path string, say func(string)) {
	for i := range fresh.NumField() {
		a, b, name := fresh.Field(i), kafka.Field(i), path+fresh.Type().Field(i).Name
		switch {
		case a.Type() == reflect.TypeFor[kmsg.Tags]():
		case a.Kind() == reflect.Struct:
			defaults(m, a, b, name+".", say)
		case a.Kind() == reflect.Slice && a.Type().Elem().Kind() == reflect.Struct && a.Len() == 1 && b.Len() == 1:
			defaults(m, a.Index(0), b.Index(0), name+".", say)
		case a.Kind() == reflect.Slice && b.Len() == 0 && a.Len() == 1: // the version lacks it
		case text(a) != text(b):
			was, before := text(a), m.AppendTo(nil)
			a.Set(b)
			if !bytes.Equal(before, m.AppendTo(nil)) {
				say(fmt.Sprintf("default of %s is %s, Kafka's is %s", name, was, text(b)))
			}
		}
	}
}

func text(v reflect.Value) string {
	switch {
	case (v.Kind() == reflect.Slice || v.Kind() == reflect.Pointer) && v.IsNil():
		return "null"
	case v.Kind() == reflect.Slice && v.Len() == 0:
		return "empty"
	case v.Kind() == reflect.Pointer:
		v = v.Elem()
	}
	if v.Kind() == reflect.String {
		return fmt.Sprintf("%q", v.String())
	}
	return fmt.Sprint(v.Interface())
}

func walkTags(v reflect.Value, f func(kmsg.Tags)) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			walkTags(v.Elem(), f)
		}
	case reflect.Slice:
		for i := range v.Len() {
			walkTags(v.Index(i), f)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if t, ok := v.Field(i).Interface().(kmsg.Tags); ok {
				f(t)
			} else {
				walkTags(v.Field(i), f)
			}
		}
	}
}

func countUnknown(v reflect.Value) int {
	n := 0
	walkTags(v, func(t kmsg.Tags) { n += t.Len() })
	return n
}

func hasTag(v reflect.Value, tag uint32, text string) bool {
	found := false
	walkTags(v, func(t kmsg.Tags) {
		t.Each(func(k uint32, b []byte) { found = found || (k == tag && hex.EncodeToString(b) == text) })
	})
	return found
}

func versions(vs []*vector) []int16 {
	seen := map[int16]bool{}
	for _, v := range vs {
		seen[v.Version] = true
	}
	var out []int16
	for v := range seen {
		out = append(out, v)
	}
	sort.Slice(out, func(i, j int) bool { return out[i] < out[j] })
	return out
}

func sorted[V any](m map[string]V) []string {
	var keys []string
	for k := range m {
		keys = append(keys, k)
	}
	sort.Strings(keys)
	return keys
}

func has(apis []api, key int16) bool {
	for _, a := range apis {
		if a.API == key {
			return true
		}
	}
	return false
}

func read(path string, f func(*vector)) {
	lines(path, func(line []byte) {
		v := &vector{}
		var err error
		check(json.Unmarshal(line, v))
		v.bytes, err = hex.DecodeString(v.Hex)
		check(err)
		if len(v.JSON) > 0 {
			o, err := parse(v.JSON)
			check(err)
			v.value = o.(*object)
		}
		f(v)
	})
}

func lines(path string, f func([]byte)) {
	file, err := os.Open(path)
	if os.IsNotExist(err) {
		return
	}
	check(err)
	defer file.Close()
	gz, err := gzip.NewReader(file)
	check(err)
	s := bufio.NewScanner(gz)
	s.Buffer(nil, 1<<24)
	for s.Scan() {
		f(s.Bytes())
	}
	check(s.Err())
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "kmsgcheck:", err)
		os.Exit(1)
	}
}
