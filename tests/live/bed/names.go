// The DNS of the real nodes' pods: addresses of Services and of the pods behind them.
package main

import (
	"fmt"
	"net"
	"os"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	discoverylisters "k8s.io/client-go/listers/discovery/v1"

	"golang.org/x/net/dns/dnsmessage"
)

const (
	clusterDomain = ".svc.cluster.local."
	// As in a cluster's own DNS: a pod that comes back has another address.
	lifetimeSeconds = 5
)

type names struct {
	services corelisters.ServiceLister
	slices   discoverylisters.EndpointSliceLister
}

// serveNames answers until the process ends.
func serveNames(client kubernetes.Interface) error {
	socket, err := net.ListenPacket("udp", bridgeAddress+":53")
	if err != nil {
		return err
	}
	factory := informers.NewSharedInformerFactory(client, 0)
	known := names{
		services: factory.Core().V1().Services().Lister(),
		slices:   factory.Discovery().V1().EndpointSlices().Lister(),
	}
	factory.Start(nil)
	go func() {
		buffer := make([]byte, 512)
		for {
			size, peer, err := socket.ReadFrom(buffer)
			if err != nil {
				fmt.Fprintf(os.Stderr, "bed: the DNS server stopped: %v\n", err)
				return
			}
			if answer, err := known.answer(buffer[:size]); err == nil {
				_, _ = socket.WriteTo(answer, peer)
			}
		}
	}()
	return nil
}

func (n names) answer(asked []byte) ([]byte, error) {
	var question dnsmessage.Message
	if err := question.Unpack(asked); err != nil || len(question.Questions) != 1 {
		return nil, fmt.Errorf("not one question: %w", err)
	}
	it := question.Questions[0]
	addresses := n.lookUp(strings.ToLower(it.Name.String()))
	reply := dnsmessage.Message{
		Header: dnsmessage.Header{
			ID: question.ID, Response: true, Authoritative: true,
			RecursionDesired: question.RecursionDesired, RecursionAvailable: true,
		},
		Questions: question.Questions,
	}
	if len(addresses) == 0 {
		reply.RCode = dnsmessage.RCodeNameError
	}
	for _, address := range addresses {
		if ip := net.ParseIP(address).To4(); ip != nil && it.Type == dnsmessage.TypeA {
			reply.Answers = append(reply.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: it.Name, Class: it.Class, TTL: lifetimeSeconds},
				Body:   &dnsmessage.AResource{A: [4]byte(ip)},
			})
		}
	}
	return reply.Pack()
}

// lookUp finds SERVICE.NAMESPACE and POD.SERVICE.NAMESPACE. As in CoreDNS, a pod's name resolves through the endpoints of any
// Service, headless or not.
func (n names) lookUp(name string) []string {
	parts := strings.Split(strings.TrimSuffix(name, clusterDomain), ".")
	if !strings.HasSuffix(name, clusterDomain) || len(parts) < 2 || len(parts) > 3 {
		return nil
	}
	pod, service, namespace := "", parts[len(parts)-2], parts[len(parts)-1]
	if len(parts) == 3 {
		pod = parts[0]
	}
	found, err := n.services.Services(namespace).Get(service)
	if err != nil {
		return nil
	}
	if pod == "" && found.Spec.ClusterIP != corev1.ClusterIPNone {
		return []string{found.Spec.ClusterIP}
	}
	ofService := labels.SelectorFromSet(labels.Set{discoveryv1.LabelServiceName: service})
	slices, err := n.slices.EndpointSlices(namespace).List(ofService)
	if err != nil {
		return nil
	}
	var addresses []string
	for _, slice := range slices {
		for _, endpoint := range slice.Endpoints {
			ready := endpoint.Conditions.Ready != nil && *endpoint.Conditions.Ready
			named := endpoint.Hostname != nil && *endpoint.Hostname == pod
			if (ready || found.Spec.PublishNotReadyAddresses) && (pod == "" || named) {
				addresses = append(addresses, endpoint.Addresses...)
			}
		}
	}
	return addresses
}
