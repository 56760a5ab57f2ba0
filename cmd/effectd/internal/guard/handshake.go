package guard

// stepInstructions follow the server's own, which clients give to the model.
const stepInstructions = `Tools that change something take a "step". Steps are shared by all conversations and projects, so name a step after ` +
	`the thing that it changes, such as "refund-order-1042", and never "step-1". Use the same step again for a retry, also after a timeout or a restart. ` +
	`A step is logged for good, so put no secret in it.`

func isHandshake(method string) bool { return method == "initialize" || method == "server/discover" }

type clientInfo struct{ name, version string }

// observeClientInfo takes the client's name and version from a request. It runs under guard.mu.
func (g *guard) observeClientInfo(m message) {
	info := m.params.child("_meta").child(protocolMeta + "clientInfo")
	if m.method == "initialize" {
		info = m.params.child("clientInfo")
	}
	if name := stringOf(info.get("name")); name != "" {
		g.client = clientInfo{name, stringOf(info.get("version"))}
	}
}

// addInstructions returns the response to a handshake, with the instructions for steps.
func addInstructions(m message) []byte {
	result, text := m.child("result"), stepInstructions
	if own := stringOf(result.get("instructions")); own != "" {
		text = own + "\n\n" + text
	}
	return m.with("result", result.with("instructions", quote(text)).text()).text()
}
