// Command controlplane is a Kubernetes control plane in one binary, for Sluice's tests.
//
// The first argument picks the component: etcd, kube-apiserver, kube-controller-manager,
// kube-scheduler, or kubectl (so that what a person would type is tested with the client of that
// version). Each runs as a process of its own (feature gates and flags are global to a
// process), so one file is built and cached instead of four.
//
// It is never shipped: nothing in Sluice but the tests, the demo and the benchmarks uses it.
package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"k8s.io/component-base/cli"
	kubectl "k8s.io/kubectl/pkg/cmd"
	apiserver "k8s.io/kubernetes/cmd/kube-apiserver/app"
	controllermanager "k8s.io/kubernetes/cmd/kube-controller-manager/app"
	scheduler "k8s.io/kubernetes/cmd/kube-scheduler/app"

	_ "k8s.io/component-base/logs/json/register"
)

// commands are the components that come with a command line of their own, by name.
var commands = map[string]func() *cobra.Command{
	"kube-apiserver":          apiserver.NewAPIServerCommand,
	"kube-scheduler":          func() *cobra.Command { return scheduler.NewSchedulerCommand() },
	"kube-controller-manager": controllermanager.NewControllerManagerCommand,
	"kubectl":                 kubectl.NewDefaultKubectlCommand,
}

func main() {
	if len(os.Args) < 2 {
		usage()
	}
	name := os.Args[1]
	os.Args = append([]string{name}, os.Args[2:]...)
	if name != "kubectl" {
		dieWithParent()
	}
	if name == "etcd" {
		os.Exit(runEtcd(os.Args[1:]))
	}
	command, known := commands[name]
	if !known {
		usage()
	}
	os.Exit(cli.Run(command()))
}

func usage() {
	fmt.Fprintln(os.Stderr, "usage: controlplane etcd|kube-apiserver|kube-controller-manager|kube-scheduler|kubectl [flags]")
	os.Exit(2)
}
