package pin

import (
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
)

// fields has the parts of a value that are not zero, by paths such as ".Epochs[0].Start".
type fields map[string]string

// shape says which fields of a type are stored.
type shape struct {
	json      bool
	notStored []string
}

// parts yields the stored fields or the elements of v, with their paths. v must be addressable.
func (s shape) parts(path string, v reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		if v.Kind() != reflect.Struct {
			for i := range v.Len() {
				if !yield(fmt.Sprintf("%s[%d]", path, i), v.Index(i)) {
					return
				}
			}
			return
		}
		for i := range v.NumField() {
			f := v.Type().Field(i)
			inJSON := (f.IsExported() || f.Anonymous) && f.Tag.Get("json") != "-"
			if (s.json && !inJSON) || slices.Contains(s.notStored, path+"."+f.Name) {
				continue
			}
			settable := reflect.NewAt(f.Type, v.Field(i).Addr().UnsafePointer()).Elem() // even if unexported
			if !yield(path+"."+f.Name, settable) {
				return
			}
		}
	}
}

func (s shape) fieldsOf(pointer any) fields {
	all := fields{}
	s.collect(all, "", reflect.ValueOf(pointer))
	return all
}

func (s shape) collect(all fields, path string, v reflect.Value) {
	switch kind := v.Kind(); {
	case v.IsZero():
	case v.Type() == reflect.TypeFor[time.Time]():
		all[path] = fmt.Sprint(v.Interface().(time.Time).UnixMilli())
	case isBytes(v):
		all[path] = fmt.Sprintf("%x", v.Bytes())
	case kind == reflect.Pointer:
		s.collect(all, path, v.Elem())
	case kind == reflect.Struct, kind == reflect.Slice, kind == reflect.Array:
		for path, part := range s.parts(path, v) {
			s.collect(all, path, part)
		}
	case kind == reflect.Map:
		for key, value := range v.Seq2() {
			addressable := reflect.New(value.Type()).Elem()
			addressable.Set(value)
			s.collect(all, fmt.Sprintf("%s[%v]", path, key), addressable)
		}
	case v.CanInt(): // not by a method String, which may change
		all[path] = fmt.Sprint(v.Int())
	case v.CanUint():
		all[path] = fmt.Sprint(v.Uint())
	default:
		all[path] = fmt.Sprint(v)
	}
}

func isBytes(v reflect.Value) bool {
	return (v.Kind() == reflect.Slice || v.Kind() == reflect.Array) && v.Type().Elem().Kind() == reflect.Uint8
}

// fill sets each stored field, so that the encoder omits none. Only a struct inside its own type
// stays empty. The result names the fields and the structs.
func (s shape) fill(pointer any) Format {
	f := filler{shape: s, number: 7, types: map[string]bool{}}
	f.set("", reflect.ValueOf(pointer).Elem(), nil)
	return Format{fields: slices.Sorted(maps.Keys(s.fieldsOf(pointer))), types: slices.Sorted(maps.Keys(f.types))}
}

type filler struct {
	shape
	number int
	types  map[string]bool
}

// next gives each field another number, unless the format has the fields' names.
func (f *filler) next() int {
	if !f.json {
		f.number++
	}
	return f.number
}

func (f *filler) set(path string, v reflect.Value, outer []reflect.Type) {
	t := v.Type()
	switch t.Kind() {
	case reflect.Struct:
		f.setStruct(path, v, outer)
	case reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		f.set(path, v.Elem(), outer)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(t, 1, 1))
		fallthrough
	case reflect.Array:
		for path, element := range f.parts(path, v) {
			f.set(path, element, outer)
			if isBytes(v) {
				break
			}
		}
	case reflect.Map:
		key, value := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		f.set(path, key, outer)
		f.set(fmt.Sprintf("%s[%v]", path, key), value, outer)
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(key, value)
	case reflect.String:
		v.SetString("text")
		if !f.json {
			v.SetString(fmt.Sprint("text", f.next()))
		}
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(f.next()).Convert(t))
	}
}

func (f *filler) setStruct(path string, v reflect.Value, outer []reflect.Type) {
	t := v.Type()
	if t == reflect.TypeFor[time.Time]() {
		v.Set(reflect.ValueOf(time.UnixMilli(int64(f.next())).UTC()))
		return
	}
	if slices.Contains(outer, t) {
		return
	}
	if _, pkg, ours := strings.Cut(t.PkgPath(), "/internal/"); ours {
		f.types[pkg+"."+t.Name()] = true
	}
	for path, field := range f.parts(path, v) {
		f.set(path, field, append(outer, t))
	}
}
