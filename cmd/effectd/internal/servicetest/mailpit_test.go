//go:build system || soak

package servicetest

import (
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestProbeFindsThatMailpitIgnoresKeys(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	address := freeAddress()
	mailpit := apiClient{base: "http://" + address}
	startServer(t, newServerCommand(t.TempDir(), installedPath(t, "conda/bin/mailpit"), "--listen", address, "--smtp", freeAddress(),
		"--database", "mail.db", "--disable-version-check", "--smtp-disable-rdns"), mailpit.newHealthCheck("/readyz"))
	n := newNode(t, map[string]string{"MAIL_KEY": "mail-service-key"}, editContract(t, readBundledContract(t, "email"), "# idempotency:", "idempotency:",
		"https://mail.example/emails", mailpit.base+"/api/v1/send", "response.json.id", "response.json.ID",
		`"effects@yours.example"`, `{"email": "effects@yours.example"}`, "[payload.to]", `[{"email": payload.to}]`))

	const broken = "does not hold"
	n.wantProbeVerdicts(1, map[string]string{"same_key": broken, "concurrent_key": broken, "key_mismatch": broken},
		"--payload", `{"to":"erin@example.com","subject":"Hello","text":"One"}`,
		"--other-payload", `{"to":"erin@example.com","subject":"Hello","text":"Two"}`)
	if total := decode[struct{ Total int }](t, mailpit.call(t, 200, "GET", "/api/v1/messages", "")).Total; total < 2 {
		t.Errorf("Mailpit has %d messages, so the verdicts have no basis", total)
	}
}
