package java

import (
	"math"
	"testing"
)

// TestASCIIDigits covers scripts with digits adjacent to another script's, such as the five sets of
// mathematical digits starting at U+1D7CE.
func TestASCIIDigits(t *testing.T) {
	for in, want := range map[string]string{
		"1024": "1024",
		"١٢٣":  "123", // Arabic
		"\U0001D7CE\U0001D7D7\U0001D7D8\U0001D7FF": "0909", // bold 0 and 9, double-struck 0, monospace 9
		"1_000": "",
	} {
		if got := asciiDigits(in); got != want {
			t.Errorf("asciiDigits(%q) is %q, want %q", in, got, want)
		}
	}
}

func TestFormatDouble(t *testing.T) {
	f := func(v float64, want string) {
		t.Helper()
		if got := FormatDouble(v); got != want {
			t.Errorf("%v: %s, want %s", v, got, want)
		}
	}
	f(0, "0.0")
	f(1, "1.0")
	f(100.5, "100.5")
	f(9999999, "9999999.0")
	f(1e7, "1.0E7")
	f(1.048576e6, "1048576.0")
	f(12345678.9, "1.23456789E7")
	f(0.001, "0.001")
	f(0.0001, "1.0E-4")
	f(-1e-10, "-1.0E-10")
	f(1.7976931348623157e308, "1.7976931348623157E308")
	f(2048, "2048.0")
	f(25.5, "25.5")
	f(1.25e-4, "1.25E-4")
	f(123456789, "1.23456789E8")
	f(-0.001, "-0.001")
	f(math.Copysign(0, -1), "-0.0")
	f(math.Inf(-1), "-Infinity")
	f(math.NaN(), "NaN")
	f(math.SmallestNonzeroFloat64, "4.9E-324") // Double.MIN_VALUE
}

func TestFormatFloat(t *testing.T) {
	for v, want := range map[float32]string{0.1: "0.1", 1e10: "1.0E10", math.MaxFloat32: "3.4028235E38", math.SmallestNonzeroFloat32: "1.4E-45"} {
		if got := FormatFloat(v); got != want {
			t.Errorf("%v: %s, want %s", v, got, want)
		}
	}
}
