# Balances each call over the nodes that are ready, with TLS towards clients and towards nodes. See deploy/README.md.
#
# Replace the three host names of the endpoints with your addresses; one name with several addresses works too.
# Node N of a machine has gRPC on port 3500+N and REST on 3600+N. For more or fewer nodes, add or remove a line in both
# clusters, and keep num_retries at the number of nodes. A listed node that is not running does no harm.
# Give the nodes a server.drain_delay of at least 3s, so that the health checks see them stop.
cluster_manager:
  # End the calls on a machine that acknowledges no packet for 5s. These are the numbers of Linux.
  # close_connections_on_host_health_failure would also end the calls that a draining node is about to answer.
  upstream_bind_config:
    socket_options: [{description: TCP_USER_TIMEOUT, level: 6, name: 18, int_value: 5000, state: STATE_PREBIND}]

static_resources:
  listeners:
    - address: {socket_address: {address: 0.0.0.0, port_value: 3478}}
      filter_chains: &filters
        - filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: ringward
                stream_idle_timeout: 3600s
                http_filters:
                  - name: router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
                route_config:
                  virtual_hosts:
                    - name: ringward
                      domains: ["*"]
                      # Only calls that no node has seen, so no write is applied twice.
                      retry_policy:
                        retry_on: connect-failure,refused-stream
                        num_retries: 12
                        host_selection_retry_max_attempts: 200 # failed nodes look idle, so most draws pick one of them
                        retry_host_predicate:
                          - name: another-node
                            typed_config: {"@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate}
                      routes: # without a timeout, which would end a Watch
                        - {match: {prefix: /, grpc: {}}, route: {cluster: grpc, timeout: 0s}}
                        - {match: {prefix: /}, route: {cluster: rest, timeout: 0s}}
          transport_socket:
            name: tls
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
              common_tls_context:
                alpn_protocols: [h2, http/1.1]
                tls_params: &versions {tls_minimum_protocol_version: TLSv1_2, tls_maximum_protocol_version: TLSv1_3}
                tls_certificates:
                  - certificate_chain: {filename: /etc/ringward-balancer/tls.crt}
                    private_key: {filename: /etc/ringward-balancer/tls.key}
    - address: {socket_address: {address: 0.0.0.0, port_value: 3476}}
      filter_chains: *filters

  clusters:
    - name: grpc
      circuit_breakers: &limits # by default, 1 024 open Watch streams would block all checks
        thresholds: [{max_connections: 30000, max_pending_requests: 30000, max_requests: 30000, max_retries: 30000}]
      common_lb_config: &only_healthy # by default, Envoy calls all nodes once fewer than half of them are healthy
        healthy_panic_threshold: {value: 0}
      type: STRICT_DNS
      lb_policy: LEAST_REQUEST
      connect_timeout: 2s
      upstream_connection_options: &keepalive {tcp_keepalive: {keepalive_time: 2, keepalive_interval: 1}}
      transport_socket:
        name: tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
          max_session_keys: 0 # a resumed session skips the certificate, which may have expired
          common_tls_context:
            alpn_protocols: [h2]
            tls_params: *versions
            validation_context: &node_certificate
              trusted_ca: {filename: /etc/ringward-balancer/ca.crt}
              match_typed_subject_alt_names: [{san_type: DNS, matcher: {exact: ringward.internal}}]
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          # Pings end the streams of a frozen node, so that their clients resume on another.
          explicit_http_config: {http2_protocol_options: {connection_keepalive: {interval: 10s, timeout: 5s}}}
      health_checks:
        # Without an authority, Envoy sends the cluster's name, and a node refuses one that is not a valid host name.
        - grpc_health_check: {authority: ringward}
          reuse_connection: false # so that each health check verifies the certificate
          interval: 1s
          no_traffic_interval: 1s
          timeout: 2s
          healthy_threshold: 1
          unhealthy_threshold: 2
      load_assignment:
        cluster_name: grpc
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: machine-1, port_value: 3501}}}
              - endpoint: {address: {socket_address: {address: machine-1, port_value: 3502}}}
              - endpoint: {address: {socket_address: {address: machine-1, port_value: 3503}}}
              - endpoint: {address: {socket_address: {address: machine-1, port_value: 3504}}}
              - endpoint: {address: {socket_address: {address: machine-2, port_value: 3501}}}
              - endpoint: {address: {socket_address: {address: machine-2, port_value: 3502}}}
              - endpoint: {address: {socket_address: {address: machine-2, port_value: 3503}}}
              - endpoint: {address: {socket_address: {address: machine-2, port_value: 3504}}}
              - endpoint: {address: {socket_address: {address: machine-3, port_value: 3501}}}
              - endpoint: {address: {socket_address: {address: machine-3, port_value: 3502}}}
              - endpoint: {address: {socket_address: {address: machine-3, port_value: 3503}}}
              - endpoint: {address: {socket_address: {address: machine-3, port_value: 3504}}}

    - name: rest
      circuit_breakers: *limits
      common_lb_config: *only_healthy
      type: STRICT_DNS
      lb_policy: LEAST_REQUEST
      connect_timeout: 2s
      upstream_connection_options: *keepalive
      transport_socket:
        name: tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
          max_session_keys: 0
          common_tls_context:
            alpn_protocols: [http/1.1]
            tls_params: *versions
            validation_context: *node_certificate
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: {http_protocol_options: {}}
          common_http_protocol_options: {idle_timeout: 60s} # below the node's server.http.idle_timeout
      health_checks:
        - http_health_check: {path: /readyz, host: ringward}
          reuse_connection: false
          interval: 1s
          no_traffic_interval: 1s
          timeout: 2s
          healthy_threshold: 1
          unhealthy_threshold: 2
      load_assignment:
        cluster_name: rest
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: machine-1, port_value: 3601}}}
              - endpoint: {address: {socket_address: {address: machine-1, port_value: 3602}}}
              - endpoint: {address: {socket_address: {address: machine-1, port_value: 3603}}}
              - endpoint: {address: {socket_address: {address: machine-1, port_value: 3604}}}
              - endpoint: {address: {socket_address: {address: machine-2, port_value: 3601}}}
              - endpoint: {address: {socket_address: {address: machine-2, port_value: 3602}}}
              - endpoint: {address: {socket_address: {address: machine-2, port_value: 3603}}}
              - endpoint: {address: {socket_address: {address: machine-2, port_value: 3604}}}
              - endpoint: {address: {socket_address: {address: machine-3, port_value: 3601}}}
              - endpoint: {address: {socket_address: {address: machine-3, port_value: 3602}}}
              - endpoint: {address: {socket_address: {address: machine-3, port_value: 3603}}}
              - endpoint: {address: {socket_address: {address: machine-3, port_value: 3604}}}
