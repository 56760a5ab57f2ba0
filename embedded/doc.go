// Package embedded runs an effectd node inside a Go program. To use a node that runs elsewhere, you
// need only [github.com/effectd/effectd/events/client].
//
// Create the ledger with [Init] once, at installation. Keep its directory on a durable disk, because
// a new ledger has no record of earlier effects, and would repeat them.
//
//	_, err := embedded.Init(ctx, embedded.InitOptions{Data: "effectd-data"})
//
// Put your operation files in effectd-data/operations. Whenever the program starts, call [Start],
// and connect a client to the same directory:
//
//	node, err := embedded.Start(ctx, embedded.Options{Data: "effectd-data", Listen: "127.0.0.1:0"})
//	if err != nil {
//		return err
//	}
//	defer node.Stop(context.WithoutCancel(ctx))
//	c, err := client.Open(ctx, client.Config{Data: "effectd-data", User: "producer"})
//
// Open a task as the user "operator" before you submit effects. The examples are complete programs:
// in the first, the node calls a service, and in the second, it protects a function.
//
// If effectd.yaml names a backup, Start needs the root key in EFFECTD_ROOT_KEY or EFFECTD_ROOT_KEY_FILE.
//
// At startup, the node checks its log. If the log is damaged, or is not the one that the node last
// wrote, Start still succeeds, but the node serves only reads. `effectd ledger status` gives the reason.
//
// # Compatibility
//
// [Start], [Options], [Node.Stop], [Init] and their results keep working in later releases, apart from
// Options.Private. So does the package effectdtest, which starts a ledger for a test. The other exported
// names and packages serve the effectd command and its tests, and can change with any release.
package embedded
