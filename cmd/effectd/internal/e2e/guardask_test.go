package e2e

import (
	"fmt"
	"testing"
)

func TestEveryWriteAsksWhileAskNamesNoTool(t *testing.T) {
	t.Parallel()
	p := newGuardedProject(t)
	flags := []string{"--allow", "*", "--ask", "send_mail", "--hold", "0"}
	shop := p.start(t, flags...)
	shop.call("put", "one", "one", "waiting for approval", "--ask send_mail")
	p.run(t, "pending", "--json").wantStdout(t, "--ask send_mail")
	shop.call("look", "", "read", "Done")
	p.wantPerformed(t, "one", 0)

	// Another guard with the same flags lists its server's tools, and ends.
	listAsMail := func(tool string) {
		t.Helper()
		server := `read request; echo '{"jsonrpc":"2.0","id":1,"result":{"tools":[{"name":"` + tool + `"}]}}'; read end`
		mail := p.startProgram(t, append(append([]string{"guard", "--name", "mail", "--data", p.data}, flags...), "--", "sh", "-c", server)...)
		fmt.Fprintln(mail.in, `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`)
		mail.receive(tool)
		mail.end()
	}
	listAsMail("send_mail")
	shop.call("put", "two", "two", "Done")
	listAsMail("send_message")
	shop.call("put", "three", "three", "waiting for approval", "--ask send_mail")
	p.approve(t, "three")
	shop.call("put", "three", "three", "Done")
	p.run(t, "verify")
}
