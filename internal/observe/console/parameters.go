package console

import (
	"net/http"
	"strconv"
)

// parameters parses those of a view, and keeps the last error.
type parameters struct{ err error }

// number returns -1 for a parameter that is not given.
func (p *parameters) number(name, text string) int64 {
	if text == "" {
		return -1
	}
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		p.err = refuse(http.StatusBadRequest, "%s must be a number from 0, not %.40q", name, text)
	}
	return int64(n)
}
