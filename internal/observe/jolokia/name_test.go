package jolokia

import "testing"

func TestPatterns(t *testing.T) {
	name, err := ParseName(`kafka.log:type=Log,id=` + Quote("ä*\"\n,") + ",n=10")
	if err != nil || name.IsPattern() {
		t.Fatal(name, err)
	}
	for pattern, want := range map[string]bool{
		"*:*": true, "kafka.???:*,type=Log": true, "k*g:n=1*,id=*,type=*o*": true, `*:id="?\**",*`: true, `*:id="ä\*\"\n,",*`: true,
		"kafka:*": false, "*:type=Log": false, "*:type=Lo,*": false, "*:n=?,*": false, "*:x=*,*": false, `*:id="\**",*`: false, `*:type="*",*`: false,
	} {
		if p, err := ParseName(pattern); err != nil || !p.IsPattern() || p.Matches(name) != want {
			t.Errorf("%s: %v, want %v", pattern, err, want)
		}
	}
	for _, text := range []string{"", "a", "a:", "a:b", "a:=c", "a:b=c,", "a:b=c,b=d", "a:b=c=d", `a:b="c`, `a:b="c"d`, `a:b="\`, "a:*=c"} {
		if _, err := ParseName(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
