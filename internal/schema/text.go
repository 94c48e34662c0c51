package schema

import (
	"reflect"
	"unicode/utf8"
)

// Text returns s as Kafka reads it: bytes that aren't UTF-8 become replacement characters. Without
// this, two names could differ here and be the same in Kafka, which then can't load their records.
func Text(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return string([]rune(s))
}

// Shorten returns the longest beginning of a text that has at most n bytes.
func Shorten(text string, n int) string {
	if len(text) <= n {
		return text
	}
	for n > 0 && !utf8.RuneStart(text[n]) {
		n--
	}
	return text[:n]
}

// fixTexts applies Text to each string of a message. It is slow, and hardly ever needed.
func fixTexts(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		if v.CanSet() {
			v.SetString(Text(v.String()))
		}
	case reflect.Pointer:
		fixTexts(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			fixTexts(v.Field(i))
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() != reflect.Uint8 {
			for i := range v.Len() {
				fixTexts(v.Index(i))
			}
		}
	}
}
