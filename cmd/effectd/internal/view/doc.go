// Package view fetches and prints the parts of a ledger that several families of commands show,
// such as a table of effects, a tree of tasks, or the effects that a command would cancel. It
// covers only the effects that the user may see.
package view
