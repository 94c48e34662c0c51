package pin

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Format is the result of Text, JSON or Codec.Format.
type Format struct {
	fields, types []string // what the golden values must have
	// add writes a golden value. It is nil for a format that is only read.
	add func(g *golden, name string)
	// compare checks a golden value, and returns the fields that it sets.
	compare func(g *golden, name string) (fields, error)
}

// Text pins keys, names of files and other constants.
func Text(text string) Format {
	return Format{
		fields: []string{"text"},
		add:    func(g *golden, name string) { g.Names[name] = text },
		compare: func(g *golden, name string) (fields, error) {
			if g.Names[name] != text {
				return nil, fmt.Errorf("\n got %s\nwant %s", text, g.Names[name])
			}
			return fields{"text": text}, nil
		},
	}
}

// JSON pins a type that encoding/json writes. A field may be added, but none may change its name
// or its type.
func JSON[T any]() Format {
	value, s := new(T), shape{json: true}
	f := s.fill(value)
	f.add = func(g *golden, name string) { g.JSON[name] = toJSON(value) }
	f.compare = func(g *golden, name string) (fields, error) {
		decoded := new(T)
		if err := json.Unmarshal(g.JSON[name], decoded); err != nil {
			return nil, err
		}
		var got, want any
		if err := errors.Join(json.Unmarshal(toJSON(decoded), &got), json.Unmarshal(g.JSON[name], &want)); err != nil {
			return nil, err
		}
		return s.fieldsOf(decoded), compareJSON("", got, want)
	}
	return f
}

// compareJSON allows further fields in got.
func compareJSON(path string, got, want any) (err error) {
	switch want := want.(type) {
	case map[string]any:
		object, _ := got.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(want)) {
			err = errors.Join(err, compareJSON(path+"."+name, object[name], want[name]))
		}
	case []any:
		list, _ := got.([]any)
		if len(list) != len(want) {
			return fmt.Errorf("%s is %v, want %v", path, got, want)
		}
		for i := range want {
			err = errors.Join(err, compareJSON(path, list[i], want[i]))
		}
	default:
		if got != want {
			return fmt.Errorf("%s is %v, want %v", path, got, want)
		}
	}
	return err
}

// Codec describes a type with an encoder of its own.
type Codec[T any] struct {
	// Encode is nil for an old format that is only read.
	Encode func(T) []byte
	Decode func([]byte) (T, error)
	// MakeValid, if not nil, changes a value whose fields have rising numbers, so that Decode
	// accepts it.
	MakeValid func(*T)
	// NotStored has the paths of the fields that this format leaves out, such as ".Voted.ID".
	NotStored []string
}

// encoded has the meaning beside the bytes. Otherwise two fields could swap their places in both
// encoder and decoder.
type encoded struct {
	Hex    string
	Fields fields
}

// Format pins the bytes, and what they mean.
func (c Codec[T]) Format() (f Format) {
	s := shape{notStored: c.NotStored}
	if c.Encode != nil {
		value := new(T)
		f = s.fill(value)
		if c.MakeValid != nil {
			c.MakeValid(value)
		}
		f.add = func(g *golden, name string) {
			g.Encoded[name] = encoded{hex.EncodeToString(c.Encode(*value)), s.fieldsOf(value)}
		}
	}
	f.compare = func(g *golden, name string) (fields, error) {
		return g.Encoded[name].Fields, c.compare(s, g.Encoded[name])
	}
	return f
}

func (c Codec[T]) compare(s shape, want encoded) error {
	stored, err := hex.DecodeString(want.Hex)
	if err != nil {
		return err
	}
	value, err := c.Decode(bytes.Clone(stored))
	if err != nil {
		return err
	}
	got := s.fieldsOf(&value)
	for _, path := range slices.Sorted(maps.Keys(want.Fields)) {
		if got[path] != want.Fields[path] {
			err = errors.Join(err, fmt.Errorf("%s is read as %q, want %q", path, got[path], want.Fields[path]))
		}
	}
	if c.Encode != nil && !bytes.Equal(c.Encode(value), stored) {
		err = errors.Join(err, fmt.Errorf("it is written as %q, want %q", c.Encode(value), stored))
	}
	return err
}

// OK converts the results of a decoder that returns no error.
func OK[T any](value T, ok bool) (T, error) {
	if !ok {
		return value, errors.New("the decoder refuses it")
	}
	return value, nil
}
