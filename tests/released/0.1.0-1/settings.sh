# A setting comes from a flag, a variable of either prefix, or a file.
printf 'server:\n  grpc:\n    port: 4001\n' >node.yaml
prints 'port.*4001' ringward config --config node.yaml
PERMIFY_GRPC_PORT=4002 prints 'port.*4002' ringward config
RINGWARD_GRPC_PORT=4003 PERMIFY_GRPC_PORT=4002 prints 'port.*4003' ringward config
RINGWARD_GRPC_PORT=4003 prints 'port.*4004' ringward config --grpc-port 4004
exits 2 ringward config --no-such-setting
