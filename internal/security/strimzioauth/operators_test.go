package strimzioauth

import "testing"

// The verdicts follow the source of Jayway's JsonPath. test/security has those that were recorded.
func TestSearchesInLists(t *testing.T) {
	f := func(check, claim string, want verdict) {
		t.Helper()
		test, err := parseFilter(check)
		claims, claimsErr := ParseClaims([]byte(`{"x":` + claim + `}`))
		if err != nil || claimsErr != nil {
			t.Fatal(err, claimsErr)
		}
		if got := test(claims); got != want {
			t.Errorf("%s with %s: verdict %d, want %d", check, claim, got, want)
		}
	}
	for _, check := range []string{"'a' in @.x", "!('a' nin @.x)", "@.x contains 'a'", "@.x =~ /a/", "@.x anyof ['c', 'a']"} {
		f(check, `["b",null,"a"]`, yes)
		f(check, `["b"]`, no)
		f(check, `[]`, no)
		f(check, `{"a":"a"}`, no)
		for _, claim := range []string{`[{"value":"a"}]`, `[["a"]]`, `["a",{}]`} {
			f(check, claim, abort)
			f("!("+check+")", claim, abort)
		}
	}
	f("@.x anyof [5]", `["5"]`, yes)
	f("@.x anyof ['a']", `"a"`, abort)
	f("@.y anyof ['a']", `"a"`, abort)
	f("@.x anyof 'a'", `["a"]`, abort)
	f("@.x == 'a' || @.x anyof ['a']", `"a"`, yes)
	f("@.x == 'a' || @.x anyof ['a']", `["a"]`, yes)
}
