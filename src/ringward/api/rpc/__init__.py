"""The handlers of the contract's services, independent of transports."""
