package duration

import (
	"math"
	"math/big"
	"testing"
	"time"
)

// TestSaturation compares the results with exact arithmetic.
func TestSaturation(t *testing.T) {
	limited := func(exact *big.Int) time.Duration {
		if exact.CmpAbs(big.NewInt(math.MaxInt64)) > 0 {
			return time.Duration(exact.Sign()) * Forever
		}
		return time.Duration(exact.Int64())
	}
	const lastMillis = math.MaxInt64 / int64(time.Millisecond)
	sizes := []int64{0, 1, 2, int64(time.Millisecond), int64(time.Minute), math.MaxInt32, lastMillis, lastMillis + 1, math.MaxInt64 / 2, math.MaxInt64}
	for _, size := range sizes {
		for _, a := range []int64{size, -size} {
			for _, b := range sizes {
				if got, want := Of(a, time.Duration(b)), limited(new(big.Int).Mul(big.NewInt(a), big.NewInt(b))); got != want {
					t.Errorf("Of(%d, %d) = %d, want %d", a, b, got, want)
				}
				for _, b := range []int64{b, -b} {
					if got, want := Sum(time.Duration(a), time.Duration(b)), limited(new(big.Int).Add(big.NewInt(a), big.NewInt(b))); got != want {
						t.Errorf("Sum(%d, %d) = %d, want %d", a, b, got, want)
					}
				}
			}
		}
	}
}

func TestWireMillis(t *testing.T) {
	for d, want := range map[time.Duration]int32{time.Second: 1000, -time.Millisecond: -1, Forever: math.MaxInt32, -Forever: math.MinInt32} {
		if got := WireMillis(d); got != want {
			t.Errorf("%v is %d, want %d", d, got, want)
		}
	}
}
