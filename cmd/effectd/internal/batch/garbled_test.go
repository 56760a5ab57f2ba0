package batch

import (
	"testing"

	"golang.org/x/text/encoding/htmlindex"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events/wire"
)

// misread returns text as it is saved in an encoding, and as Windows-1252 then reads it.
func (f *fixture) misread(text, label string) (saved, garbled string) {
	own, _ := htmlindex.Get(label)
	western, _ := htmlindex.Get("windows-1252")
	saved, err := own.NewEncoder().String(text)
	f.must(err)
	garbled, err = western.NewDecoder().String(saved)
	f.must(err)
	return saved, garbled
}

func TestRowThatExistsUnderAGarbledNameIsRefused(t *testing.T) {
	f := start(t, "")
	cases := []struct {
		name, label  string
		needsItsFile bool
	}{
		{name: "Łukasz Żółć", label: "windows-1250"}, {name: "Ромашка", label: "windows-1251"}, {name: "Işık", label: "windows-1254"},
		{name: "山田ソフト", label: "shift_jis"}, {name: "Müller", label: "macintosh"}, {name: "Анна", label: "ibm866"},
		{name: "高橋", label: "shift_jis"}, {name: "田中\u3000", label: "shift_jis", needsItsFile: true},
	}
	for _, c := range cases {
		saved, _ := f.misread("Title\n\n"+head+c.name+";2,00\n", c.label)
		_, step := f.misread(c.name, c.label)
		request := wire.PrepareRequest{TaskID: "jan", Operation: "pay", Payload: []byte(`{"amount":100,"invoice":"` + c.name + `"}`)}
		options := Options{Request: request}
		inRun("suppliers")(&options)
		_, err := f.producer.Submit(t.Context(), wire.SubmitRequest{Wait: wire.WaitTerminal,
			PrepareRequest: (&Plan{options: options}).requestOf(&row{step: withoutHardSpaces(step), payload: request.Payload})})
		f.must(err)

		f.must(f.encoding.UnmarshalText([]byte(c.label)))
		for _, o := range []option{inRun("suppliers"), inRun("other"), retry, func(o *Options) { o.Replace = true }} {
			f.wantRefusal(saved, "was read in the wrong encoding", o)
		}
		f.encoding = table.Encoding{}
		if !c.needsItsFile {
			f.wantRefusal(head+c.name+";2,00\n", "was read in the wrong encoding")
		}
	}
	f.wantPaidOnce(len(cases))

	const verified = head + "Ромашка;2,00\n"
	if p := f.submit(verified, "done:1", again); len(p.Summary.Repeated) != 1 {
		t.Errorf("repeated = %v, want the row", p.Summary.Repeated)
	}
	f.submit(verified+"Василёк;2,00\n", "done:2")
	f.wantPaidOnce(len(cases) + 2)
}

func TestRowWhoseBusinessKeyExistsGarbledIsRefused(t *testing.T) {
	f := start(t, "", "timeout:", "unique: {key: '${payload.invoice}'}\ntimeout:")
	byNumber := func(o *Options) { o.StepColumn = "no" }
	_, garbled := f.misread("no;"+head+"A-1;山田ソフト;1,00\n", "shift_jis")
	f.submit(garbled, "done:1", byNumber)
	f.wantRefusal("no;"+head+"B-7;山田ソフト;2,00\n", `the existing step "A-1"`, byNumber)
	f.submit("no;"+head+"B-7;山田商事;2,00\n", "done:1", byNumber)
}

func TestRowThatRespellsAGarbledNameIsRefused(t *testing.T) {
	f := start(t, "")
	bySupplier := func(o *Options) { o.StepColumn = "supplier,invoice" }
	f.submit("supplier;"+head+"MÃ¼ller;INV-1;1,00\n", "done:1", bySupplier)
	f.wantRefusal("supplier;"+head+"Müller GmbH;INV-1;1,00\n", "another spelling", bySupplier)
}
