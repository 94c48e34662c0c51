package groups

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestCSVFields(t *testing.T) {
	f := func(line string, want ...string) {
		t.Helper()
		if got, err := csvFields(line, ","); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f("a,0,5", "a", "0", "5")
	f(" a , 0\t,5 \r", "a", "0", "5")
	f(`"a,b" ,c,0,5`, "a,b", "c", "0", "5")
	f(`" a ""b""",""""`, ` a "b"`, `"`)
	f(`"",`, "", "")
	for _, s := range []string{"a", ` a ""b,`, "a-name-with-more-than-24-characters", "it's"} {
		f(csvField(s)+",1", s, "1")
	}
}

func TestOffsetRows(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		rows, err := parseOffsetRows("f", []byte(text), []string{"g"})
		var got string
		for _, r := range rows {
			got += fmt.Sprintf("%s %v=%d;", r.group, r.TopicPartition, r.offset)
		}
		if err != nil {
			got = err.Error()
		}
		if (err == nil && got != want) || (err != nil && (!strings.HasPrefix(want, "f, line") || !strings.HasPrefix(got, want))) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
	for _, text := range []string{
		"a,0,5\nb,1,7", "a;0;5\rb;1;7\r", "a\t0\t5\r\nb\t1\t7\r\n\x1a", "a|0|5\nb|1|7", "a 0 5\n  b   1 7", "\"a\";\"0\";\" 5\"\n\ufeffb,1,\u00a07",
		"sep=;\na;0;5;;\n;;;;\nb;1;7;;", ",a,0,5\n,b,1,7", "# old\n#a,0,1\na,0,5.0\nb,01,+7\na,0,5", "topic,partition,offset\na,0,5\nTopic,Partition,Offset\nb,1,7",
		"Plan for Monday,,\n\nOffset,Topic,Partition,Note\n5,a,0\n7,b,1,late", "\nGROUP  TOPIC  PARTITION  NEW-OFFSET\ng  a  0  5\ng  b  1  7",
		"\nWarn: Partition 1 from topic b is empty. Falling back to latest known offset.\ng,a,0,5\ng,b,1,7",
	} {
		f(text, "g a-0=5;g b-1=7;")
	}
	f("a,0,5\na,1,-1", "f, line 2: the offset -1 is negative")
	f("Pl\xe4ne\ntopic,partition,offset,note\n# \xe4\na,0,5,\xe4", "g a-0=5;")
	f("g,a,0,5\ngr\xfcn,a,1,5\ngrün,a,2,5", "g a-0=5;grün a-1=5;grün a-2=5;")
	f("a\x00,\x000\x00,\x005\x00", "f, line 1: the text has zero bytes")
	f("a,-1,5", "f, line 1: the partition -1 is negative")
	f("a,0,5\n\na,0,6", "f, line 3: a-0 gets offset 6 here, but 5 in line 1")
	f("a,0,5\na,1,1,234", "f, line 2: expected 3 fields as in line 1")
	f("g,a,0,5\n,a,1,5", "f, line 2: expected 4 fields as in line 1")
	f("a,0\na,1,5", "f, line 1: expected topic,partition,offset")
	f("a,0,", "f, line 1: expected topic,partition,offset")
	f("a b,0,5", `f, line 1: "a b" is not the name of a topic`)
	f(`a,0,"5"6`, `f, line 1: "6" follows a closing quote`)
	f(`a,0,"5`, "f, line 1: a quote is not closed")
	for _, header := range []string{"topic,partition,offset,new offset", "team,topic,partition,offset", "topic,partition,lag"} {
		f(header+"\na,0,5,6", "f, line 1: the header must name")
	}
	f("a,1,5\n#REF!,0,7", `f, line 2: "#REF!" is not the name of a topic`)
	f("#N/A;a;0;7", `f, line 1: "#N/A" is not the name of a group`)
	f("a,0,1,500", "f, line 1: the offset seems to have a comma")
	f("a,0,99999999999999999999", "f, line 1: the offset 99999999999999999999 is too large")
	for _, number := range []string{"1.000", "1,000", "1.5", "1 000", "1.2E+11", "0x10", "latest"} {
		f("a;0;"+number, fmt.Sprintf("f, line 1: the offset %q is not a number", number))
	}
}
