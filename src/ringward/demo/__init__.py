"""Runs a demo cluster on one machine: servers, nodes and a load balancer, which end with the command."""
