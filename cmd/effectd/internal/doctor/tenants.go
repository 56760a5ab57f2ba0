package doctor

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// findings is the part of a status that differs between tenants. A node's `/findings` endpoint
// reports it for all tenants at once.
type findings struct {
	Troubles []string       `json:"troubles"`
	Warnings []string       `json:"warnings"`
	Pauses   []wire.Pause   `json:"pauses"`
	Findings []wire.Finding `json:"findings"`
	Ends     []wire.End     `json:"ends"`
}

// A tenant is a tenant of the ledger, and an operator of it whose key is in the data directory.
type tenant struct {
	name     events.Tenant
	operator events.Actor // empty if there is none
	hasPeers bool         // the ledger has other tenants
}

// listTenants returns the tenants that have users. Those with an operator come first, starting with
// the default tenant.
func (doc *Doctor) listTenants(h *home.Home) (all []tenant) {
	users, _ := h.Users() // checkUsers reports any error
	for _, u := range users {
		i := slices.IndexFunc(all, func(t tenant) bool { return t.name == u.Tenant })
		if i < 0 {
			i, all = len(all), append(all, tenant{name: u.Tenant})
		}
		isPreferred := all[i].operator == "" || string(u.Principal) == string(events.RoleOperator)
		if isPreferred && u.Role == events.RoleOperator && !u.Expired(events.InstantOf(doc.Now())) && h.SeedFile(u) != "" {
			all[i].operator = events.ActorOf(u.Tenant, u.Principal)
		}
	}
	for i := range all {
		all[i].hasPeers = len(all) > 1
	}
	rank := func(t tenant) int {
		return slices.Index([]bool{t.operator != "" && t.name == home.DefaultTenant, t.operator != "", true}, true)
	}
	slices.SortStableFunc(all, func(a, b tenant) int { return cmp.Compare(rank(a), rank(b)) })
	return all
}

// operatorOf returns the value of --as that selects an operator of a tenant. The name is a placeholder if
// the data directory has no key of one.
func operatorOf(all []tenant, name events.Tenant) events.Actor {
	for _, t := range all {
		if t.name == name && t.operator != "" {
			return t.operator
		}
	}
	return events.ActorOf(name, "NAME")
}

// checkTenants reports the findings of all tenants. `first` is the status of the first tenant. If
// the node does not serve `/findings`, the findings of each other tenant come from its own status.
func (doc *Doctor) checkTenants(ctx context.Context, h *home.Home, tenants []tenant, first *wire.Status) (found []Diagnosis) {
	all, err := fetchFindings(ctx, h)
	if err == nil {
		return doc.diagnoseAll(all, tenants)
	}
	all = findings{first.Troubles, first.Warnings, first.Pauses, first.Findings, first.Ends}
	for _, t := range tenants[min(1, len(tenants)):] {
		failure := doc.actAsOperator(t, func(l *client.Client) error {
			s, err := l.Status(ctx)
			isShared := func(line string) bool { return findingOf(line, s.Findings).Tenant != t.name }
			all.Findings = append(all.Findings, s.Findings...)
			all.Troubles = append(all.Troubles, slices.DeleteFunc(s.Troubles, isShared)...)
			all.Warnings = append(all.Warnings, slices.DeleteFunc(s.Warnings, isShared)...)
			all.Ends = append(all.Ends, slices.DeleteFunc(s.Ends, func(e wire.End) bool { return e.Tenant != t.name })...)
			all.Pauses = append(all.Pauses, s.Pauses...)
			return err
		})
		if failure != nil {
			found = append(found, newWarningDiagnosis("ledger", "tenant "+string(t.name)+" was not checked: "+err.Error()+", and "+failure.Error(),
				"run ", hint.New("ledger status", ""), " as a user of that tenant"))
		}
	}
	return append(doc.diagnoseAll(all, tenants), found...)
}

// actAsOperator calls f with a connection of the tenant's operator.
func (doc *Doctor) actAsOperator(t tenant, f func(*client.Client) error) error {
	if t.operator == "" {
		return errors.New("this directory has no key of an operator of that tenant")
	}
	l, err := connect.Target{Data: doc.Data, As: string(t.operator)}.Dial(events.RoleOperator)
	if err != nil {
		return err
	}
	defer l.Close()
	return f(l)
}

// fetchFindings asks the running node for the findings of all tenants.
func fetchFindings(ctx context.Context, h *home.Home) (all findings, err error) {
	node, err := connect.Node(h)
	if err != nil {
		return all, err
	}
	if node.LocalURL == "" {
		return all, errors.New("the console is disabled")
	}
	status, body, err := getFromNode(ctx, h, node, "/findings")
	if err != nil {
		return all, err
	}
	if status != http.StatusOK {
		return all, errors.New("the node responded to /findings with " + http.StatusText(status))
	}
	return all, json.Unmarshal(body, &all)
}

// getFromNode sends a GET request with the metrics token to the address of the node's console.
func getFromNode(ctx context.Context, h *home.Home, node nodefile.Info, path string) (status int, body []byte, err error) {
	trust, err := node.TLS()
	if err != nil {
		return 0, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	transport := &http.Transport{TLSClientConfig: trust}
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, node.LocalURL+path, http.NoBody)
	if err != nil {
		return 0, nil, err
	}
	token, _ := home.ReadSecret(h.MetricsTokenFile()) // without it, the node still says whether it is ready
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(token))
	resp, err := transport.RoundTrip(request)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err = io.ReadAll(io.LimitReader(resp.Body, 4<<20))
	return resp.StatusCode, body, err
}

// findingOf returns the finding that a trouble or a warning repeats, or the zero value. A line about
// nodes begins with their names.
func findingOf(line string, all []wire.Finding) wire.Finding {
	for _, f := range all {
		isOfNode := f.Node != "" && strings.HasSuffix(line, f.Message)
		if isOfNode || line == f.Message {
			return f
		}
	}
	return wire.Finding{}
}

// unsafeSetups are the node's warnings that are faults here. The ledger still works, but it is set up
// so that it can leak, lose data or ignore a rule.
var unsafeSetups = []string{"equipment", "plaintext", "rules", "backup_fails", "backup_stopped", "backup_unset"}

func (f findings) diagnose(tenants []tenant) (found []Diagnosis) {
	hasSeveralTenants := len(tenants) > 1
	for _, trouble := range f.Troubles {
		of := findingOf(trouble, f.Findings)
		found = append(found, diagnoseLedgerProblem(nameTenant(trouble, of.Tenant, hasSeveralTenants), of.Advice))
	}
	for _, p := range f.Pauses {
		where, resume := "", words.SuggestRemedy(wire.Remedy{Verb: wire.LedgerResume, Pause: &p.PauseScope}, "")
		if hasSeveralTenants || p.Tenant != home.DefaultTenant {
			where, resume = "in tenant "+string(p.Tenant)+", ", resume.With("--as %s", operatorOf(tenants, p.Tenant))
		}
		found = append(found, newWarningDiagnosis("pause", where+p.Describe()+" was paused by "+string(p.By)+" at "+display.Time(p.Since)+": "+p.Reason,
			"to lift the pause: ", resume))
	}
	for _, w := range f.Warnings {
		of := findingOf(w, f.Findings)
		d := newWarningDiagnosis("ledger", nameTenant(w, of.Tenant, hasSeveralTenants), "")
		d.isCertificateWarning = of.ID == "certificate_ends"
		if slices.Contains(unsafeSetups, of.ID) {
			d.Verdict = Fault
		}
		found = append(found, d)
	}
	return found
}

// diagnoseLedgerProblem converts a problem reported in the ledger's status to a diagnosis.
func diagnoseLedgerProblem(trouble, advice string) Diagnosis {
	if advice != "" {
		return newFaultDiagnosis("ledger", strings.TrimSuffix(trouble, "; "+advice), advice)
	}
	return newFaultDiagnosis("ledger", trouble, "the node recovers automatically once the cause is fixed; finished effects are not sent again")
}
