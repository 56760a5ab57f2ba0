package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// operationCheckCmd says what contracts promise, and tries them.
type operationCheckCmd struct {
	Files []string `arg:"" name:"file" type:"existingfile" help:"Operation files."`
	secretSource
}

// examined is what is said of one operation file.
type examined struct {
	File      string               `json:"file"`
	Operation events.OperationName `json:"operation,omitzero"`
	Version   int64                `json:"version,omitzero"`
	Good      bool                 `json:"good"`
	Promises  []promise            `json:"promises"`
	Lacks     []promise            `json:"lacks"`
	Payloads  int                  `json:"payloads"` // that the expressions were tried with
	Rules     int                  `json:"rules"`    // that were tried
	Untried   []string             `json:"untried,omitzero"`
	Found     []finding            `json:"found"`
}

type promise struct {
	Guarantee events.Guarantee `json:"guarantee"`
	Says      string           `json:"says"`
}

type finding struct {
	Line    int    `json:"line"`
	Column  int    `json:"column"`
	Key     string `json:"key,omitzero"`
	Says    string `json:"says"`
	Next    string `json:"next,omitzero"`
	Warning bool   `json:"warning,omitzero"` // it alone does not make the file bad
}

// promises say of each guarantee what it means to have it, and to lack it.
var promises = map[events.Guarantee][2]string{
	events.GuaranteeFiniteCost:           {"it says before anything happens what it costs at most", "nobody knows what it costs: state cost, or cost: {} if it is nothing"},
	events.GuaranteeQuery:                {"the service can be asked what became of an effect", "an unknown outcome stays unknown until an operator looks: declare reconcile.query"},
	events.GuaranteeConclusiveAbsence:    {"that the service does not find an effect proves that nothing happened", "that the service does not find an effect proves nothing"},
	events.GuaranteeCompletion:           {"an answer can prove that it is done", "no answer proves that it is done, at most that it was accepted"},
	events.GuaranteeIdempotency:          {"the service looks at the key of an effect", "nothing says that the service looks at the key of an effect, and tells a second request from the first"},
	events.GuaranteeKeyEnforced:          {"the service acts once for a key, for a stated time", "nothing says that the service acts once for a key: see idempotency"},
	events.GuaranteeResubmitSameKey:      {"an operator may have the same request sent again under its key", "the same request is never sent again"},
	events.GuaranteePrecondition:         {"a request can state what was seen of what it changes", "a request cannot state what was seen of what it changes"},
	events.GuaranteePreconditionRequired: {"every request states it", "a request need not state it"},
	events.GuaranteeConditionalWrite:     {"it is done only if what was seen still holds", "it is done whatever has changed meanwhile"},
	events.GuaranteePreview:              {"who decides is shown what the service says before", "who decides sees the request alone"},
	events.GuaranteeAudit:                {"the log has what must be recorded of every success", "nothing beside the answer has to be recorded of a success"},
	events.GuaranteeCleanup:              {"at a success, what must be over is over", "a success may leave something open"},
}

// Run implements the command. It says all of all files; one that is not good is exit code 1.
func (c *operationCheckCmd) Run(e *env) error {
	bad := false
	for i, file := range c.Files {
		source, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		k := examine(file, source, c.lookup(file))
		bad = bad || !k.Good
		if e.json {
			e.object(k)
			continue
		}
		e.page(func(p *page) {
			if i > 0 {
				p.line("")
			}
			k.show(p)
		})
	}
	if bad {
		return exitRefused
	}
	return nil
}

// examine checks one file. It validates the certificates and keys that secret finds.
func examine(file string, source []byte, secret func(name string) (string, bool)) examined {
	out := examined{File: file, Good: true, Promises: []promise{}, Lacks: []promise{}, Found: []finding{}}
	c, err := operation.Propose(file, source)
	var faults operation.Faults
	if errors.As(err, &faults) {
		out.Good = false
		for _, f := range faults {
			out.Found = append(out.Found, finding{Line: f.Line, Column: f.Column, Key: f.Key, Says: f.Message, Next: "every key: docs/operation-files.md"})
		}
		return out
	}
	out.Operation, out.Version = c.Name, c.Version
	supports := c.Supports()
	for _, g := range events.Guarantees() {
		if supports[string(g)] {
			out.Promises = append(out.Promises, promise{g, promises[g][0]})
		} else {
			out.Lacks = append(out.Lacks, promise{g, promises[g][1]})
		}
	}
	x := operation.Examine(c)
	out.Payloads, out.Rules, out.Untried = x.Payloads, x.Rules, x.Untried
	for _, d := range x.Doubts {
		out.Good = out.Good && d.Warning
		out.Found = append(out.Found, finding{d.Line, d.Column, d.Key, d.Says, d.Next, d.Warning})
	}
	for _, f := range c.CheckSecrets(secret) {
		out.Good = false
		out.Found = append(out.Found, finding{Line: f.Line, Column: f.Column, Key: f.Key, Says: f.Message})
	}
	return out
}

// show writes it for people: what is promised, what is not, and what is wrong, where.
func (k *examined) show(p *page) {
	if k.Operation != "" {
		p.line(string(k.Operation) + " v" + number(k.Version) + ", " + k.File)
		for _, part := range []struct {
			title string
			all   []promise
		}{{"It promises", k.Promises}, {"It does not promise", k.Lacks}} {
			if len(part.all) > 0 {
				p.line("")
				p.line(part.title)
			}
			for _, x := range part.all {
				p.row("  "+string(x.Guarantee), x.Says)
			}
		}
		p.line("")
		p.line("Tried with " + count(k.Payloads, "payload", "payloads") + " that input allows, and answers for " + count(k.Rules, "rule", "rules") + ".")
		if len(k.Untried) > 0 {
			p.line("No answer was found that matches " + strings.Join(k.Untried, ", ") + ": not tried.")
		}
	}
	for _, f := range k.Found {
		kind := ""
		if f.Warning {
			kind = "warning: "
		}
		key := ""
		if f.Key != "" {
			key = f.Key + ": "
		}
		p.line(fmt.Sprintf("%s:%d:%d: %s%s%s", k.File, f.Line, f.Column, kind, key, f.Says))
		if f.Next != "" {
			p.line("    " + f.Next)
		}
	}
}
