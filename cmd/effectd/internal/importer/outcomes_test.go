package importer

import (
	"encoding/json/jsontext"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/mcpcall"
)

// A service may have acted before it responds with 408, 409 or 499, whatever its document says
// (invariant I2).
func TestImportedRulesConcludeNothingFromHTTPErrors(t *testing.T) {
	const responses = "{responses: {'408': {description: not processed}, '409': {description: rejected}, '499': {description: canceled}, 4XX: {}}}"
	tool := newToolCandidates(mcpcall.Tool{Name: "pay", InputSchema: jsontext.Value(`{"type":"object"}`)})[0]
	tool.ErrorsFail = true
	for _, candidate := range []*Candidate{importEndpoint(t, API{}, "/x", responses, ""), tool} {
		contract := compile(t, candidate)
		for status := int64(300); status < 600; status++ {
			if verdict, matched := contract.Classify(operation.Response{Status: status, Body: []byte("{}")}, operation.Input{}); matched {
				t.Errorf("%s: status %d gives %+v, want no outcome", candidate.Source, status, verdict)
			}
		}
	}
}
