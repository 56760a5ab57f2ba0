package doctor

import "context"

// checkGlobalAccount reports whether the ledger's accounts may cut off an application in a server's global
// account. That account keeps JetStream through a reload that adds others, but not through a
// restart.
func checkGlobalAccount(ctx context.Context, address, server string) []Diagnosis {
	const (
		check = "global"
		next  = `if an application has streams there, follow "A server without accounts" in docs/reference/nats-servers.md`
	)
	var accountz struct {
		Global *struct {
			HasJetStream bool `json:"jetstream_enabled"`
			Clients      int  `json:"client_connections"`
		} `json:"account_detail"`
	}
	err := fetchMonitoring(ctx, address, "/accountz?acc=$G", &accountz, func() bool { return accountz.Global != nil })
	account := "the global account $G of the NATS server " + server
	switch {
	case err != nil:
		return []Diagnosis{newWarningDiagnosis(check, "not checked: "+err.Error(), "")}
	case accountz.Global.HasJetStream:
		return []Diagnosis{newFaultDiagnosis(check, account+" loses JetStream at the next restart, because the server now has other accounts", next)}
	case accountz.Global.Clients > 0:
		return []Diagnosis{newWarningDiagnosis(check, account+" has clients, but no JetStream, because the server has other accounts", next)}
	}
	return nil
}
