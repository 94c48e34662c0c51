package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"sort"
	"strconv"
	"strings"
)

// A matcher pairs the fields of Kafka's JSON with the fields of kmsg's structs. kmsg has names of
// its own, so a field is looked for first by its name and then by its values: over all vectors of a
// message the values of a field are almost always its own.
type matcher struct {
	names   map[string]string // Kafka path → kmsg path, where the names differ
	missing map[string]string // Kafka path → what is wrong
	pairs   map[string][]int  // Kafka path → struct field index path, for the check of tags
}

type occurrence struct {
	version int16
	json    *object
	value   reflect.Value
}

func (m *matcher) structs(path, goPath string, index []int, occ []occurrence) {
	if len(occ) == 0 {
		return
	}
	var keys []string
	seen := map[string]bool{}
	sort.SliceStable(occ, func(i, j int) bool { return occ[i].version < occ[j].version })
	for _, o := range occ {
		for _, k := range o.json.keys {
			if !seen[k] {
				seen[k] = true
				keys = append(keys, k)
			}
		}
	}
	t := occ[0].value.Type()
	claimed := map[int]bool{}
	chosen := map[string]int{}
	fits := func(k string, f int) bool {
		for _, o := range occ {
			if v, ok := o.json.values[k]; ok && !shallow(v, o.value.Field(f)) {
				return false
			}
		}
		return true
	}
	usable := func(f int) bool {
		n := t.Field(f).Name
		return n != "Version" && n != "UnknownTags" && !claimed[f]
	}
	var rest []string
	for _, k := range keys {
		found := false
		for f := range t.NumField() {
			if usable(f) && normal(t.Field(f).Name) == normal(k) && fits(k, f) {
				claimed[f], chosen[k], found = true, f, true
				break
			}
		}
		if !found {
			rest = append(rest, k)
		}
	}
	for _, k := range rest {
		best, bestScore := -1, -1
		for f := range t.NumField() {
			if usable(f) && fits(k, f) {
				if s := similarity(normal(k), normal(t.Field(f).Name)); s > bestScore {
					best, bestScore = f, s
				}
			}
		}
		if best < 0 {
			m.missing[path+k] = m.describe(k, t, occ, usable)
			continue
		}
		claimed[best], chosen[k] = true, best
		m.names[path+k] = goPath + t.Field(best).Name
	}
	for _, k := range keys {
		f, ok := chosen[k]
		if !ok {
			continue
		}
		at := append(append([]int{}, index...), f)
		m.pairs[path+k] = at
		var inner []occurrence
		for _, o := range occ {
			collect(o.json.values[k], o.value.Field(f), o.version, &inner)
		}
		m.structs(path+k+".", goPath+t.Field(f).Name+".", at, inner)
	}
}

// describe says why no kmsg field holds the values of Kafka's field k.
func (m *matcher) describe(k string, t reflect.Type, occ []occurrence, usable func(int) bool) string {
	for f := range t.NumField() {
		if !usable(f) || normal(t.Field(f).Name) != normal(k) {
			continue
		}
		versions := map[int16]bool{}
		example := ""
		for _, o := range occ {
			if v, ok := o.json.values[k]; ok && !shallow(v, o.value.Field(f)) {
				versions[o.version] = true
				if example == "" {
					text, _ := json.Marshal(plain(v))
					example = fmt.Sprintf("%s, kmsg %v", text, show(o.value.Field(f)))
				}
			}
		}
		return fmt.Sprintf("%s differs in v%s, e.g. Kafka %s", t.Field(f).Name, ranges(versions), example)
	}
	versions := map[int16]bool{}
	for _, o := range occ {
		if _, ok := o.json.values[k]; ok {
			versions[o.version] = true
		}
	}
	return fmt.Sprintf("no field in %s holds it (v%s)", t.Name(), ranges(versions))
}

func collect(v any, r reflect.Value, version int16, out *[]occurrence) {
	switch v := v.(type) {
	case *object:
		if r.Kind() == reflect.Pointer {
			if r.IsNil() {
				return
			}
			r = r.Elem()
		}
		if r.Kind() == reflect.Struct {
			*out = append(*out, occurrence{version, v, r})
		}
	case []any:
		if r.Kind() == reflect.Slice && r.Len() == len(v) {
			for i := range v {
				collect(v[i], r.Index(i), version, out)
			}
		}
	}
}

// shallow says whether a kmsg field can be what Kafka's JSON shows: structs are compared by
// presence, arrays of them by length.
func shallow(v any, r reflect.Value) bool {
	switch v := v.(type) {
	case nil:
		return (r.Kind() == reflect.Slice || r.Kind() == reflect.Pointer) && r.IsNil()
	case *object:
		if r.Kind() == reflect.Pointer {
			return !r.IsNil() && r.Elem().Kind() == reflect.Struct
		}
		return r.Kind() == reflect.Struct
	case []any:
		if r.Kind() != reflect.Slice || r.Type().Elem().Kind() == reflect.Uint8 || r.Len() != len(v) {
			return false
		}
		for i := range v {
			if !shallow(v[i], r.Index(i)) {
				return false
			}
		}
		return true
	case bool:
		return r.Kind() == reflect.Bool && r.Bool() == v
	case json.Number:
		switch {
		case r.CanInt():
			return strconv.FormatInt(r.Int(), 10) == v.String()
		case r.CanUint():
			return strconv.FormatUint(r.Uint(), 10) == v.String()
		case r.CanFloat():
			f, err := v.Float64()
			return err == nil && math.Float64bits(f) == math.Float64bits(r.Float())
		}
		return false
	case string:
		switch r.Kind() {
		case reflect.String:
			return r.String() == v
		case reflect.Pointer:
			return !r.IsNil() && r.Elem().Kind() == reflect.String && r.Elem().String() == v
		case reflect.Array:
			b := make([]byte, r.Len())
			reflect.Copy(reflect.ValueOf(b), r)
			return base64.RawURLEncoding.EncodeToString(b) == v
		case reflect.Slice:
			return r.Type().Elem().Kind() == reflect.Uint8 && base64.StdEncoding.EncodeToString(r.Bytes()) == v
		}
		return false
	}
	return false
}

func show(r reflect.Value) string {
	if r.Kind() == reflect.Pointer {
		if r.IsNil() {
			return "nil"
		}
		r = r.Elem()
	}
	s := fmt.Sprintf("%v", r.Interface())
	if len(s) > 80 {
		s = s[:80] + "…"
	}
	return s
}

func plain(v any) any {
	switch v := v.(type) {
	case *object:
		out := map[string]any{}
		for k, x := range v.values {
			out[k] = plain(x)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = plain(v[i])
		}
		return out
	}
	return v
}

// normal brings both projects' spellings together: timeoutMs and TimeoutMillis, topicId and
// TopicID.
func normal(name string) string {
	s := strings.ToLower(name)
	for _, r := range [][2]string{{"milliseconds", "ms"}, {"millis", "ms"}, {"transactionalid", "transactionid"}, {"throttletimems", "throttlems"}} {
		s = strings.ReplaceAll(s, r[0], r[1])
	}
	return s
}

// similarity is the length of the longest common subsequence, less what is left over.
func similarity(a, b string) int {
	prev := make([]int, len(b)+1)
	for i := range a {
		cur := make([]int, len(b)+1)
		for j := range b {
			if a[i] == b[j] {
				cur[j+1] = prev[j] + 1
			} else {
				cur[j+1] = max(prev[j+1], cur[j])
			}
		}
		prev = cur
	}
	return 1000 + 4*prev[len(b)] - len(a) - len(b)
}

func ranges(set map[int16]bool) string {
	var vs []int
	for v := range set {
		vs = append(vs, int(v))
	}
	sort.Ints(vs)
	var parts []string
	for i := 0; i < len(vs); {
		j := i
		for j+1 < len(vs) && vs[j+1] == vs[j]+1 {
			j++
		}
		if i == j {
			parts = append(parts, strconv.Itoa(vs[i]))
		} else {
			parts = append(parts, fmt.Sprintf("%d-%d", vs[i], vs[j]))
		}
		i = j + 1
	}
	return strings.Join(parts, ",")
}
