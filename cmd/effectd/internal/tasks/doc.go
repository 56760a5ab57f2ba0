// Package tasks implements the commands that manage budgets and show spending: task and report.
package tasks
