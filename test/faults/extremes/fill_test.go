//go:build integration

package extremes

import (
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
)

// filler sets the fields of a request.
type filler struct {
	r *rand.Rand
	// usual returns the value that a good client would send in a field, or nil for its default. For
	// a list, that is one element, or a value of the type none or some.
	usual func(field string, t reflect.Type) any
	// odds is the probability that a field gets an extreme value.
	odds float64
}

type (
	none struct{} // a null list or pointer
	some int      // a list with this number of elements
)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func (f *filler) extreme() bool { return f.r.Float64() < f.odds }

func (f *filler) fill(v reflect.Value, field string) {
	switch t := v.Type(); {
	case t.Kind() == reflect.Struct:
		if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
			d.Default()
		}
		for i := range v.NumField() {
			if name := t.Field(i).Name; v.Field(i).CanSet() && name != "UnknownTags" && name != "Version" {
				f.fill(v.Field(i), name)
			}
		}
	case t.Kind() == reflect.Pointer:
		usual := f.usual(field, t)
		if present := usual != nil && usual != (none{}); present != f.extreme() {
			v.Set(reflect.New(t.Elem()))
			f.fill(v.Elem(), field)
		}
	case t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		f.fillList(v, field)
	default:
		if usual := reflect.ValueOf(f.usual(field, t)); usual.IsValid() && usual.Type() != reflect.TypeFor[none]() && usual.CanConvert(t) {
			v.Set(usual.Convert(t))
		}
		if f.extreme() {
			f.spoil(v)
		}
	}
}

func (f *filler) fillList(v reflect.Value, field string) {
	n := 1 + f.r.IntN(2)
	switch usual := f.usual(field, v.Type()).(type) {
	case none:
		n = -1
	case some:
		n = int(usual)
	}
	duplicates := false
	if f.extreme() {
		n, duplicates = pick(f.r, 0, 1, 2, 2, 3, 3, 20), f.r.IntN(2) == 0
	}
	if n < 0 {
		return
	}
	v.Set(reflect.MakeSlice(v.Type(), n, n))
	for i := range n {
		if duplicates && i > 0 {
			v.Index(i).Set(v.Index(0))
		} else {
			f.fill(v.Index(i), field)
		}
	}
}

// spoil replaces a value with an extreme one.
func (f *filler) spoil(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(!v.Bool())
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		most := int64(math.MaxInt64) >> (64 - v.Type().Bits())
		v.SetInt(pick(f.r, -2, -1, 0, 1, 2, most, most-1, -most-1, v.Int()-1, v.Int()+1))
	case reflect.Uint16:
		v.SetUint(pick[uint64](f.r, 0, math.MaxUint16))
	case reflect.Float64:
		v.SetFloat(pick(f.r, 0, -1, 0.5, math.NaN(), math.Inf(1), math.MaxFloat64))
	case reflect.String:
		v.SetString(f.spoiled(v.String()))
	case reflect.Slice:
		b := v.Bytes()
		v.SetBytes(pick(f.r, nil, b[:f.r.IntN(len(b)+1)], []byte("\xff\xff\xff\xff\xff\xff"), []byte("\x00\x00\x7f\xff\xff\xff")))
	case reflect.Array:
		v.Set(reflect.ValueOf([16]byte{15: pick[byte](f.r, 0, 1, 2, 200)}).Convert(v.Type()))
	}
}

func (f *filler) spoiled(usual string) string {
	if f.r.IntN(20) == 0 {
		return strings.Repeat(pick(f.r, "x", "x", "\xff"), pick(f.r, 250, math.MaxInt16-10, math.MaxInt16))
	}
	// Java reads both \xfe and \xff as the same replacement character.
	return pick(f.r, "", "", " ", "x", "\x00", "a:b", "(", ".*", "..", "\xfe", "\xff", "é\n", "-1", "0", "2147483648",
		"9223372036854775807", "NaN", usual+" ", strings.ToUpper(usual))
}
